export * from "../GhostDBLive.ts"
