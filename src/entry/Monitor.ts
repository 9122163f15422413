export * from "../client/operator/Monitor.ts"
