export * from "../core/model/GhostDBConfig.ts"
