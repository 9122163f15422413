export * from "../client/discovery/NodesFile.ts"
