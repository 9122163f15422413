export * from "../server/RaftGroup.ts"
