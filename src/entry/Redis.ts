export * from "../redis/Redis.ts"
