export * from "../adapters/KeyValueStore.ts"
