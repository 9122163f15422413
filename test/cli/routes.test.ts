/** Earlier clients, dashboards and scripts get the answers that they rely on. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { unansweredRoutes } from "./routes.ts"

it.live("nodes, the gateway, the page and the commands answer what earlier releases answered", () =>
  Effect.map(unansweredRoutes, (missing) => assert.deepStrictEqual(missing, []))
)
