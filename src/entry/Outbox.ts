export * from "../outbox/Outbox.ts"
