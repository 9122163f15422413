import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodeServer } from "effect-ghostdb"
import * as fc from "fast-check"
import { httpNode } from "../../support/httpNode.ts"
import { connections, exchange, malformed } from "../../support/oddRequests.ts"
import { pem, serverTls } from "../../support/tls.ts"

describe("a connection gets the same bytes as from node:http", () => {
  for (const dialect of ["v1", "v2", "raft"] as const) {
    for (const secure of dialect === "v2" ? [false, true] : [false]) {
      it.effect(`${dialect}${secure ? ", under TLS" : ""}`, () =>
        Effect.gen(function* () {
          const port = yield* httpNode(dialect)
          const server = yield* NodeServer.make({ dialect, ...(secure ? { tls: serverTls } : {}) })
          const ca = secure ? pem("ca.crt") : undefined
          yield* Effect.promise(() =>
            fc.assert(
              fc.asyncProperty(connections(dialect, secure), async (pieces) => {
                const [answered, expected] = await Promise.all([
                  exchange(server.port, pieces, ca),
                  exchange(port, pieces)
                ])
                expect(answered).toBe(expected)
              }),
              { numRuns: 25, seed: 33 }
            )
          )
          for (const bytes of secure ? [] : malformed) {
            const [answered, expected] = yield* Effect.promise(() =>
              Promise.all([exchange(server.port, [bytes]), exchange(port, [bytes])])
            )
            expect(answered, String(bytes)).toBe(expected)
          }
        })
      )
    }
  }
})
