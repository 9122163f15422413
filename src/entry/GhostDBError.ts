export * from "../core/model/GhostDBError.ts"
