/** The limiter answers as Effect's own store does. */
import { it } from "@effect/vitest"
import { cases } from "./rate-limiter.contract.ts"

for (const { check, name } of cases) it.effect(name, () => check)
