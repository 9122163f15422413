export * from "../core/ring/Ring.ts"
