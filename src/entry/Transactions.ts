export * from "../Transactions.ts"
