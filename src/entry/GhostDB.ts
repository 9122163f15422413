export * from "../GhostDB.ts"
