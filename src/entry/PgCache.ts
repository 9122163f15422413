export * from "../pgcache/PgCache.ts"
