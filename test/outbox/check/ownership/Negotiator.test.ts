/** What a layer concludes if the ownerships or its cache change while it waits for either. The database is a stand-in. */
import { expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Result, Scope } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Negotiator from "../../../../src/outbox/check/ownership/Negotiator.ts"
import * as Names from "../../../../src/outbox/declare/Names.ts"
import { settle } from "../../../support/cache.ts"
import { setLimits } from "../../timeLimits.ts"

const rule = Outbox.table("members")
const queue = Names.queue(rule.name)
const installation = { hasOwnership: true, schema: "ghostdb", broken: [], shared: new Map() } as never

/** The function of `OwnershipTables.ts` for one queue. Each call first runs the next effect of `ahead`. */
const makeDatabase = () => {
  const [layers, ahead]: [Map<string, string>, Array<Effect.Effect<unknown, string>>] = [new Map(), []]
  const stored = { epoch: 0, claim: undefined }
  const call = (text: string) => {
    const { changes, epoch, held, layer } = JSON.parse(text)
    if (changes?.[queue] && epoch === `${stored.epoch}`)
      Object.assign(stored, { epoch: stored.epoch + 1, claim: changes[queue] })
    if (held[queue]) layers.set(layer, held[queue])
    else layers.delete(layer)
    const running = [...layers.values()].map((cache) => ({ cache, seen: 0 }))
    const queues = { [queue]: { claim: stored.claim, heir: null, running } }
    return [{ answer: JSON.stringify({ epoch: `${stored.epoch}`, now: 0, queues }) }]
  }
  const query = (_: string, text: string) =>
    Effect.suspend(() => Effect.map(ahead.shift() ?? Effect.void, () => call(text)))
  return { ahead, layers, query }
}

/** A cache's server. A read of one of the keys in `down` fails. */
const makeCache = () => {
  const cache = { keys: new Set<string>(), down: /^$/ }
  const read = (key: string) =>
    cache.down.test(key) ? Result.fail("down") : Result.succeed({ _tag: cache.keys.has(key) ? "Hit" : "Miss" })
  const backend = {
    context: {},
    getMany: (keys: ReadonlyArray<string>) => Effect.sync(() => keys.map(read)),
    put: (entries: ReadonlyArray<{ key: string }>) => Effect.sync(() => entries.map(({ key }) => cache.keys.add(key)))
  }
  return Object.assign(cache, { backend })
}

const layerOf = ({ query }: ReturnType<typeof makeDatabase>, { backend } = makeCache()) =>
  Effect.gen(function* () {
    const warnings: Array<string> = []
    const health = { warn: (message: string) => Effect.sync(() => warnings.push(message)) }
    const scope = yield* Effect.acquireRelease(Scope.make(), (own) => Scope.close(own, Exit.void))
    const claims = yield* Scope.provide(
      Negotiator.make({ rules: [rule], backend, query, health, pollInterval: 200 } as never),
      scope
    )
    const role = Effect.map(claims.update(installation, []), ({ ownerStatus }) =>
      ownerStatus.held.has(queue) ? "holder" : ownerStatus.unowned.includes(queue) ? "guest" : "no claims"
    )
    return { ...claims, role, warnings, stop: Scope.close(scope, Exit.void) }
  })

it.live("of two caches that propose at once, the later one finds that it is a non-owner, and stops running", () =>
  Effect.gen(function* () {
    const database = makeDatabase()
    const [slow, fast] = [yield* layerOf(database), yield* layerOf(database)]
    database.ahead.push(Effect.void, fast.role)
    expect([yield* slow.role, yield* fast.role, database.layers.size]).toEqual(["guest", "holder", 1])
  })
)

it.live("a further process of the owner's cache counts as running from its first update on", () =>
  Effect.gen(function* () {
    const [database, cache] = [makeDatabase(), makeCache()]
    const [first, second] = [yield* layerOf(database, cache), yield* layerOf(database, cache)]
    yield* Effect.all([first.role, second.role, first.stop])
    expect(yield* (yield* layerOf(database)).role).toBe("guest")
  })
)

it.live("a layer is a non-owner after a failure, unless the last ownerships that it has read were its own", () =>
  Effect.gen(function* () {
    const database = makeDatabase()
    const layer = yield* layerOf(database)
    const failing = (...before: ReadonlyArray<Effect.Effect<void>>) =>
      Effect.suspend(() =>
        Effect.andThen(Effect.succeed(database.ahead.push(...before, Effect.fail("down"))), layer.role)
      )
    expect([yield* failing(), yield* layer.role, yield* failing()]).toEqual(["guest", "holder", "holder"])

    const other = yield* layerOf(database)
    yield* Effect.andThen(
      Effect.sync(() => database.layers.clear()),
      other.role
    )
    expect(yield* failing(Effect.void)).toBe("guest")
  })
)

it.live("an update waits for the one before it, whose late answer would undo it", () =>
  Effect.gen(function* () {
    const [database, answer] = [makeDatabase(), yield* Latch.make()]
    const layer = yield* layerOf(database)
    database.ahead.push(answer.await, Effect.void)
    const both = yield* Effect.forkChild(Effect.all([layer.role, layer.role], { concurrency: 2 }))
    yield* settle
    const unsent = database.ahead.length
    expect([unsent, ...(yield* Effect.andThen(answer.open, Fiber.join(both)))]).toEqual([1, "holder", "holder"])
  })
)

it.live("a cache that answers only in part decides nothing, and its layer checks when it has answered", () =>
  Effect.gen(function* () {
    const [database, cache] = [makeDatabase(), makeCache()]
    yield* Effect.flatMap(layerOf(database, cache), ({ role, stop }) => Effect.andThen(role, stop))
    // Only the node that is down still has the owner's id.
    for (const key of cache.keys) if (!key.includes("cache/0/")) cache.keys.delete(key)
    cache.down = /cache\/0\//
    const layer = yield* layerOf(database, cache)
    expect([yield* layer.role, layer.warnings]).toEqual(["guest", []])

    cache.down = /^$/
    yield* Effect.andThen(Effect.forkScoped(layer.run(Effect.asVoid(layer.role))), layer.decided)
    expect([database.layers.size, layer.warnings]).toEqual([1, []])
    expect(cache.keys).toContain(`\u0001outbox:cache/3/${[...database.layers.values()]}`)
  })
)

it.live("a layer whose cache was flushed keeps its id, and gets its ownership back from a stand-in", () =>
  Effect.gen(function* () {
    const [database, cache] = [makeDatabase(), makeCache()]
    const [holder, standIn] = [yield* layerOf(database, cache), yield* layerOf(database)]
    yield* Effect.all([holder.role, Effect.sync(() => [database.layers.clear(), cache.keys.clear()]), standIn.role])
    expect([yield* holder.role, yield* standIn.role]).toEqual(["holder", "guest"])
  })
)

it.live("a stop does not wait for a database that has just failed", () =>
  Effect.gen(function* () {
    yield* setLimits({ check: Infinity })
    const database = makeDatabase()
    const layer = yield* layerOf(database)
    yield* Effect.all([
      layer.role,
      Effect.sync(() => database.ahead.push(Effect.fail("down"), Effect.void)),
      layer.role,
      layer.stop
    ])
    expect(database.ahead).toHaveLength(1)
  })
)
