export * from "../GhostDBTest.ts"
