export * from "../core/telemetry/ClientMetrics.ts"
