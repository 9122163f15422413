export * from "../GhostDBOff.ts"
