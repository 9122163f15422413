// Nothing here runs: the test is whether it compiles.
import { describe, it } from "@effect/vitest"
import type { Backend } from "../../../src/core/backend/Backend.ts"
import { withMiddleware } from "../../../src/core/backend/Middleware.ts"

declare const backend: Backend

describe("middleware", () => {
  it("lists every command, also one that a back end may lack", () => {
    const { count, ...others } = backend
    withMiddleware(backend, { ...others, count })
    // @ts-expect-error It does not say what it does with `count`.
    withMiddleware(backend, others)
  })
})
