export * from "../client/transport/Transport.ts"
