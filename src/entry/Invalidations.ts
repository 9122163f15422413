export * from "../near/Invalidations.ts"
