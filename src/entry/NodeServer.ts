export * from "../server/NodeServer.ts"
