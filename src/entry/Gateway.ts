export * from "../Gateway.ts"
