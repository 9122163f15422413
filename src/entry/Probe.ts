export * from "../client/operator/Probe.ts"
