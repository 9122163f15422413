export * from "../GhostDBMemory.ts"
