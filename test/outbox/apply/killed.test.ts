/** Processes that drain the outbox are killed in the middle of their work. */
import { fork } from "node:child_process"
import { once } from "node:events"
import { assert, describe, layer } from "@effect/vitest"
import { Array as Arr, Effect, Layer } from "effect"
import { Client, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { patient } from "../../support/patient.ts"
import * as Postgres from "../../support/postgres.ts"
import { program } from "../../support/program.ts"
import { drained, isolated, noted, ofUsers, run, Server, serverLayer, start, users, value } from "../support.ts"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("draining processes", (it) => {
    it.effect("lose no record when they are killed in a batch or before it, or are frozen", () =>
      Effect.gen(function* () {
        const url = (yield* Server).url.replace(/postgres$/, yield* value("current_database()"))
        const { address } = yield* NodeServer.make({ port: 0 })
        const drainer = (removals: number) =>
          Effect.acquireRelease(
            Effect.sync(() => fork(program("outbox-drainer"), [url, address, String(removals)])),
            (child) => Effect.sync(() => child.kill("SIGKILL"))
          )
        const options = { nodes: [address], ...patient } as const
        const client = yield* Layer.build(Layer.provide(Client.layer(options), SocketTransport.layer))
        const ids = Arr.range(1, 3000)
        const entries = Effect.provide(
          Effect.map(users.getSomes(ids), ({ size }) => size),
          client
        )
        yield* Effect.provide(users.putMany(ids.map((id) => [id, "old"] as const)), client)
        yield* run(Outbox.migration([ofUsers()]), "insert into users select generate_series(1, 2990)")
        yield* run(...Arr.range(2991, 3000).map((id) => `insert into users values (${id})`))

        for (const [removals, signal] of [
          [1500, "SIGKILL"],
          [0, "SIGKILL"],
          [10, "SIGSTOP"]
        ] as const) {
          const child = yield* drainer(removals)
          yield* Effect.promise(() => once(child, "message"))
          child.kill(signal)
          assert.isAtLeast(yield* noted(), yield* entries)
        }
        assert.isAbove(yield* entries, 0)
        yield* Effect.all([Effect.provide(start([ofUsers()]), client), drained])
        assert.strictEqual(yield* entries, 0)
      }).pipe(isolated())
    )
  })
)
