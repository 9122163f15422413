export * from "../adapters/RateLimiter.ts"
