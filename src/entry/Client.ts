export * from "../client/Client.ts"
