/** Every way to invalidate of `test/cache/table-driven`, on a Redis that has two troubles at once. */
import { afterAll, beforeAll, describe } from "@effect/vitest"
import { Effect, Exit, Layer, References, Scope } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { invalidators, ofPersistedCache, ofStores, type Way } from "../cache/table-driven/invalidators.ts"
import { table } from "../cache/table-driven/table.ts"
import { inProcess } from "../support/clusters.ts"
import { pass } from "../support/logged.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, type Server, start } from "./servers.ts"

/** The command that begins each trouble, and the command that ends it. */
const troubles = {
  "is full": ["CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"],
  "forbids scripts": ["ACL SETUSER app -@scripting", "ACL SETUSER app +@all"],
  "has forgotten its scripts": ["SCRIPT FLUSH", "PING"],
  "forbids writes": ["ACL SETUSER app -@write", "ACL SETUSER app +@all"]
} as const

type Trouble = keyof typeof troubles

const rule = table(invalidators, Layer.empty)
const ways = [...ofStores, ...ofPersistedCache]

describe.skipIf(!isInstalled)("an invalidation on a server that", () => {
  const scope = Effect.runSync(Scope.make())
  let server: Server
  beforeAll(async () => {
    const started = Effect.flatMap(freePort, (port) =>
      start(port, "--user", "app", "on", ">secret", "~*", "&*", "+@all")
    )
    server = await Effect.runPromise(Scope.provide(started, scope))
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  const send = (command: string) => {
    const [name = "", ...args] = command.split(" ")
    return call(server, name, ...args)
  }

  /** No command times out when the test clock jumps. */
  const newProcess = Effect.suspend(() => {
    const url = `redis://app:secret@127.0.0.1:${server.port}`
    return Effect.map(Redis.make({ url, attemptTimeout: "1 hour", deadline: "1 hour" }), inProcess)
  })

  /** Says what the caller's process and another serve during the troubles, and what the other serves afterwards. */
  const during = (some: ReadonlyArray<Trouble>) => (way: Way) =>
    Effect.gen(function* () {
      const [{ fill, invalidate, state }, here, there] = [way(), yield* newProcess, yield* newProcess]
      const heal = Effect.forEach(some, (trouble) => send(troubles[trouble][1]))
      // A retry takes a few round trips on the same connection.
      const retry = Effect.all([pass(300), Effect.replicateEffect(here(GhostDB.get("other")), 5)])
      yield* Effect.addFinalizer(() => Effect.andThen(heal, send("FLUSHALL")))
      const before = yield* Effect.andThen(here(fill), there(state))
      yield* Effect.forEach(some, (trouble) => send(troubles[trouble][0]))
      yield* Effect.exit(here(invalidate))
      const [caller, other] = [yield* here(state), yield* Effect.andThen(retry, there(state))]
      yield* Effect.all([heal, retry])
      return { before, caller, other, afterwards: yield* there(state) }
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))

  const ended = { before: "old", caller: "ended", other: "ended", afterwards: "ended" }

  for (const some of [
    ["is full", "forbids scripts"],
    ["is full", "has forgotten its scripts"]
  ] as const) {
    rule(`${some.join(" and ")} reaches all processes`, { ways, gives: ended }, during(some))
  }

  rule(
    "is full and forbids writes reaches the other processes when that ends",
    { ways, gives: { ...ended, other: "old" } },
    during(["is full", "forbids writes"])
  )
})
