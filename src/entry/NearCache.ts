export * from "../near/NearCache.ts"
