/** A client of a wrapped `Pool` of pg is the pool's own object, and each of its writes waits exactly once. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.

import { mock } from "node:test"
import { assert, describe, layer, vi } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { Server, serverLayer } from "../../outbox/support.ts"
import { addOutbox } from "../../support/outboxes.ts"
import * as Postgres from "../../support/postgres.ts"
import { pgPool, promised } from "./support.ts"

/** Runs a test on a pool of one connection. `waitsOf` sends a write, and gives the number of its waits. */
const withPool = (test, options = {}) =>
  Effect.gen(function* () {
    let waits = 0
    const all = Effect.sync(() => void waits++)
    yield* addOutbox({ all })
    const raw = yield* pgPool((yield* Server).url, { max: 1, ...options })
    const waitsOf = async (sender) => {
      const before = waits
      await sender.query("do 'begin end'")
      return waits - before
    }
    yield* promised(() => test({ raw, waitsOf }))
  }).pipe(Effect.scoped)

const using = async (pool, use) => {
  const client = await pool.connect()
  try {
    return await use(client)
  } finally {
    client.release()
  }
}

const assigned = (patchOf) => (client, onCall) => {
  const { query } = client
  client.query = patchOf(client, query, onCall)
  return () => {
    client.query = query
  }
}

const forwarding =
  (client, query, onCall) =>
  (...parts) => {
    onCall()
    return query.apply(client, parts)
  }

/** Each way replaces a client's `query` by one that calls `onCall`, and gives the function that undoes that. */
const patches = {
  "an assignment": assigned(forwarding),
  "an assignment that is deleted": (client, onCall) => {
    assigned(forwarding)(client, onCall)
    return () => delete client.query
  },
  "a patch that calls the original later": assigned((client, query, onCall) => async (...parts) => {
    await onCall()
    return query.apply(client, parts)
  }),
  "a patch that calls the prototype's method": assigned((client, _, onCall) =>
    forwarding(client, Object.getPrototypeOf(client).query, onCall)
  ),
  "a spy of node:test": (client, onCall) => {
    const spy = mock.method(client, "query", forwarding(client, client.query, onCall))
    return () => spy.mock.restore()
  },
  "a spy of vitest": (client, onCall) => {
    const patch = forwarding(client, client.query, onCall)
    const spy = vi.spyOn(client, "query").mockImplementation(patch)
    return () => spy.mockRestore()
  }
}

/** Each moment runs `patch` once on the pool's client, and leaves that in the pool. */
const moments = {
  "by its holder": (raw, patch) => using(Outbox.driver(raw), patch),
  "in the event connect": (raw, patch) => using(Outbox.driver(raw).once("connect", patch), () => {}),
  "in a later event acquire": async (raw, patch) => {
    await using(Outbox.driver(raw), () => {})
    await using(Outbox.driver(raw).once("acquire", patch), () => {})
  },
  "through the unwrapped pool": async (raw, patch) => {
    await using(Outbox.driver(raw), () => {})
    await using(raw, patch)
  }
}

describe.skipIf(!Postgres.isInstalled)("a client of a wrapped Pool", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("is the one of the pool's events, by a promise and by a callback", () =>
      withPool(async ({ raw }) => {
        const [pool, seen] = [Outbox.driver(raw), []]
        for (const name of ["connect", "acquire", "release"]) pool.on(name, (...parts) => seen.push(parts.at(-1)))
        const removed = new Promise((resolve) => pool.on("remove", resolve))
        seen.push(await using(pool, (client) => client))
        await new Promise((resolve) => pool.connect((_, client, done) => resolve(seen.push(client) && done(true))))
        seen.push(await removed)
        assert.deepStrictEqual([seen.length, new Set(seen).size], [8, 1])
      })
    )

    it.effect("does not wait in a checkout from the unwrapped pool, before or after a wrapped one", () =>
      withPool(async ({ raw, waitsOf }) => {
        const pool = Outbox.driver(raw)
        const round = async () => [
          await using(raw, waitsOf),
          await using(pool, waitsOf),
          await waitsOf(raw),
          await waitsOf(pool)
        ]
        assert.deepStrictEqual([...(await round()), ...(await round())], [0, 1, 0, 1, 0, 1, 0, 1])
      })
    )

    it.effect("does not wait for the caller that the pool hands it to in the midst of its release", () =>
      withPool(async ({ raw, waitsOf }) => {
        const client = await Outbox.driver(raw).connect()
        const next = new Promise((resolve) => raw.connect((_, same, done) => resolve(waitsOf(same).finally(done))))
        client.release()
        assert.strictEqual(await next, 0)
      })
    )

    it.effect("does not wait in the listeners before its first checkout", () =>
      withPool(async ({ raw, waitsOf }) => {
        const pool = Outbox.driver(raw)
        const sent = new Promise((resolve) => pool.once("connect", (client) => resolve(waitsOf(client))))
        assert.strictEqual(await using(raw, () => sent), 0)
      })
    )

    it.effect("still waits for a caller who has released it too early", () =>
      withPool(async ({ raw, waitsOf }) => {
        assert.strictEqual(await waitsOf(await using(Outbox.driver(raw), (client) => client)), 1)
      })
    )

    for (const [way, patch] of Object.entries(patches)) {
      for (const [when, moment] of Object.entries(moments)) {
        it.effect(`waits once with and after ${way}, made ${when}`, () =>
          withPool(async ({ raw, waitsOf }) => {
            let [calls, undo] = [0, undefined]
            await moment(raw, (client) => {
              undo = patch(client, () => calls++)
            })
            const pool = Outbox.driver(raw)
            const all = async () => [await using(pool, waitsOf), await waitsOf(pool), await using(raw, waitsOf)]
            assert.deepStrictEqual([await all(), calls], [[1, 1, 0], 3])
            const undone = await using(pool, (client) => {
              undo()
              return waitsOf(client)
            })
            assert.deepStrictEqual([undone, await all(), calls], [1, [1, 1, 0], 3])
          })
        )
      }

      it.effect(`waits once with ${way} that each checkout makes and undoes`, () =>
        withPool(async ({ raw, waitsOf }) => {
          let [calls, undo] = [0, undefined]
          const pool = Outbox.driver(raw).on("acquire", (client) => {
            undo = patch(client, () => calls++)
          })
          pool.on("release", () => undo())
          assert.deepStrictEqual([await using(pool, waitsOf), await using(pool, waitsOf), calls], [1, 1, 2])
        })
      )
    }

    it.effect("waits once with a patch from before the pool was wrapped, and with a holder's on top of it", () =>
      withPool(async ({ raw, waitsOf }) => {
        let calls = 0
        const patch = (client) => assigned(forwarding)(client, () => calls++)
        const undo = await using(raw, patch)
        const pool = Outbox.driver(raw)
        await using(pool, patch)
        assert.deepStrictEqual([await using(pool, waitsOf), calls], [1, 2])
        undo()
        assert.deepStrictEqual([await using(pool, waitsOf), calls], [1, 2])
      })
    )

    it.effect("waits again from its next checkout on if its holder has put the method of pg's class on it", () =>
      withPool(async ({ raw, waitsOf }) => {
        const pool = Outbox.driver(raw)
        await using(pool, (client) => Object.assign(client, { query: pg.Client.prototype.query }))
        assert.strictEqual(await using(pool, waitsOf), 1)
      })
    )

    it.effect("shows a library the patch that it has left, so that it patches only once", () =>
      withPool(async ({ raw, waitsOf }) => {
        const patched = []
        const patchOnce = (name) => (client) => {
          if (client.query[name]) return
          patched.push(name)
          const { query } = client
          client.query = Object.assign((...parts) => query.apply(client, parts), query, { [name]: true })
        }
        const pool = Outbox.driver(raw).on("acquire", patchOnce("ofListener"))
        await using(pool, () => {})
        for (let turn = 0; turn < 3; turn++) await using(pool, patchOnce("ofHolder"))
        assert.deepStrictEqual([patched, await using(pool, waitsOf)], [["ofListener", "ofHolder"], 1])
      })
    )

    it.effect("can be checked out any number of times from a pool that keeps its release", () =>
      withPool(async ({ raw, waitsOf }) => {
        await using(raw, async (client) => {
          const { release } = client
          let released = 0
          client.release = () => released++
          const pinned = Outbox.driver({ connect: async () => client, query: assert.fail, totalCount: 1 })
          for (let turn = 0; turn < 20_000; turn++) await using(pinned, () => {})
          assert.deepStrictEqual([await using(pinned, waitsOf), released], [1, 20_001])
          client.release = release
        })
      })
    )
  })
})
