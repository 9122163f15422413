export * from "../adapters/Resolver.ts"
