export * from "../server/CacheNode.ts"
