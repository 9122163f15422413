export * from "../client/operator/RingPlan.ts"
