export * from "../client/transport/FetchTransport.ts"
