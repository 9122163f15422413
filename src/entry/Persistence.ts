export * from "../adapters/Persistence.ts"
