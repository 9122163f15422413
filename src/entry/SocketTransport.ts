export * from "../client/transport/SocketTransport.ts"
