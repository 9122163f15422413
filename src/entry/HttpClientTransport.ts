export * from "../client/transport/HttpClientTransport.ts"
