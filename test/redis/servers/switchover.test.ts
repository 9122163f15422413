/** The address of a single Redis moves to another server, while the old one keeps running. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { counted, watch, write } from "../../near/local/todos.ts"
import { type NearOptions, nearCacheOn } from "../../near/processes.ts"
import { inProcess } from "../../support/clusters.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, inSync, type Server, start, untilReply, urlOf } from "../servers.ts"
import { forwarder, patient } from "../troubles.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

const users = { "any user": [], "a user who may not ask for INFO": ["-info"] }

const serverFor = (rights: ReadonlyArray<string>) =>
  Effect.flatMap(freePort, (port) =>
    start(port, "--repl-diskless-sync-delay", "0", "--user", "app", "on", "nopass", "~*", "&*", "+@all", ...rights)
  )

const optionsOf = ({ port }: Pick<Server, "port">) => ({ url: `redis://app:any@127.0.0.1:${port}`, ...patient })

/** Two servers, and an address that leads to `blue`. New connections first go to the servers in `next`. */
const twoServers = Effect.fnUntraced(function* (rights: ReadonlyArray<string> = []) {
  const [blue, green] = yield* Effect.all([serverFor(rights), serverFor(rights)], { concurrency: 2 })
  const address = { to: blue as Pick<Server, "port">, next: Array.of<Server>() }
  const options = optionsOf({ port: yield* forwarder(() => address.next.shift() ?? address.to) })
  return { address, blue, green, options }
})

const writerOn = (server: Server) => Effect.map(Redis.make(optionsOf(server)), inProcess)

/** A process with a near cache. `holds` waits until that serves this price from memory. */
const readerOn = Effect.fnUntraced(function* (options: Redis.RedisOptions, own: NearOptions = { consistent: true }) {
  const near = yield* nearCacheOn(yield* Redis.make(options), own)
  const hits = Effect.map(near.stats, ({ hits }) => hits)
  const read = Effect.map(near.run(prices.get("tea")), Option.getOrNull)
  const holds = (price: number) =>
    poll(Effect.all([hits, read, hits]), ([before, found, after]) => after > before && found === price)
  // Until the channel listens, a local query would take the shared path, and give its tags versions.
  yield* poll(Effect.andThen(near.run(GhostDB.get("absent")), hits), (count) => count > 0)
  yield* watch(near.db)
  const local = yield* counted(near.db)
  /** Waits until the local query is served from memory, and gives its value. */
  const holdsLocal = poll(
    Effect.all([local.read(1), hits, local.read(1), hits]),
    ([first, before, second, after]) => first === second && after === before + 1
  ).pipe(Effect.map(([value]) => value))
  return { ...near, hits, holds, holdsLocal, read, readLocal: local.read(1) }
})

const kill = (server: Server, type: "normal" | "pubsub") => call(server, "client", "KILL", "TYPE", type, "USER", "app")

const channelsOn = (server: Server) =>
  Effect.map(call(server, "client", "LIST", "TYPE", "pubsub"), (list) => String(list).match(/^id=\d+/gm) ?? [])

const hasChannel = (server: Server) => untilReply(server, ["client", "LIST", "TYPE", "pubsub"], /^id=/)

/** Passes time on the test's clock, in steps of which the channel answers each probe. */
const step = (server: Server) =>
  Effect.all([TestClock.adjust(100), Effect.promise(() => new Promise(setImmediate)), call(server, "ping")])

const quiet = Effect.provide(recorder().layer)

// The test's clock stands still unless a test moves it, so each channel is younger than a second.
describe.skipIf(!isInstalled)("a near cache's channel", () => {
  it.effect("follows commands whose connection alone is closed", () =>
    Effect.gen(function* () {
      const { address, blue, green, options } = yield* twoServers()
      const [onBlue, onGreen, reader] = [yield* writerOn(blue), yield* writerOn(green), yield* readerOn(options)]
      yield* Effect.all([onBlue(prices.put("tea", 1)), onGreen(prices.put("tea", 2)), reader.holds(1)])
      yield* reader.holdsLocal
      address.to = green
      yield* Effect.andThen(kill(blue, "normal"), reader.holds(2))
      const before = yield* reader.holdsLocal
      yield* onGreen(Effect.all([prices.put("tea", 3), write(1)]))
      expect([yield* reader.read, yield* reader.readLocal]).toEqual([3, before + 1])
      expect(yield* channelsOn(blue)).toEqual([])
    }).pipe(quiet)
  )

  it.effect("follows commands that a demoted master has refused", () =>
    Effect.gen(function* () {
      const { address, blue, green, options } = yield* twoServers()
      const [onGreen, reader] = [yield* writerOn(green), yield* readerOn(options)]
      yield* Effect.all([reader.run(prices.put("tea", 1)), reader.holds(1)])
      address.to = green
      yield* Effect.all([call(blue, "replicaof", "127.0.0.1", green.port), inSync(blue)])
      yield* Effect.all([reader.run(prices.put("tea", 2)), reader.holds(2)])
      expect([(yield* channelsOn(blue)).length, (yield* channelsOn(green)).length]).toEqual([0, 1])
      const before = yield* reader.holdsLocal
      yield* onGreen(Effect.all([prices.put("tea", 3), write(1)]))
      expect([yield* reader.read, yield* reader.readLocal]).toEqual([3, before + 1])
    }).pipe(quiet)
  )

  it.effect("confirms nothing while the commands have no connection", () =>
    Effect.gen(function* () {
      const { address, blue, options } = yield* twoServers()
      const reader = yield* readerOn(options)
      yield* Effect.all([reader.run(prices.put("tea", 1)), reader.holds(1), reader.holdsLocal])
      const full = yield* Effect.flatMap(freePort, (port) => start(port, "--maxclients", "1"))
      address.to = full
      yield* Effect.all([kill(blue, "normal"), untilReply(full, ["info", "stats"], /rejected_connections:[1-9]/)])
      const before = yield* reader.hits
      const reads = [yield* Effect.forkChild(reader.read), yield* Effect.forkChild(reader.readLocal)]
      // The test's own round trips to the old server outlast a confirmation.
      yield* Effect.replicateEffect(call(blue, "ping"), 20)
      expect(yield* reader.hits).toBe(before)
      address.to = blue
      yield* Effect.forEach(reads, Fiber.join)
      yield* reader.holds(1)
    }).pipe(quiet)
  )

  // Without `INFO`, only a near cache that is not consistent serves from memory.
  for (const [name, rights] of Object.entries(users)) {
    it.effect(`follows the commands if its near cache is not consistent, for ${name}`, () =>
      Effect.gen(function* () {
        const { address, blue, green, options } = yield* twoServers(rights)
        const [onBlue, onGreen] = [yield* writerOn(blue), yield* writerOn(green)]
        const reader = yield* readerOn(options, { invalidations: Redis.invalidations(options) })
        yield* Effect.all([onBlue(prices.put("tea", 1)), onGreen(prices.put("tea", 2)), reader.holds(1)])
        address.to = green
        yield* Effect.all([kill(blue, "normal"), reader.holds(2)])
        expect(yield* channelsOn(blue)).toEqual([])
        yield* Effect.all([onGreen(prices.put("tea", 3)), reader.holds(3)])
      }).pipe(quiet)
    )

    it.effect(`follows them from a demoted master too, for ${name}`, () =>
      Effect.gen(function* () {
        const { address, blue, green, options } = yield* twoServers(rights)
        const onGreen = yield* writerOn(green)
        const reader = yield* readerOn(options, { invalidations: Redis.invalidations(options) })
        yield* Effect.all([reader.run(prices.put("tea", 1)), reader.holds(1)])
        address.to = green
        yield* Effect.all([call(blue, "replicaof", "127.0.0.1", green.port), inSync(blue)])
        yield* Effect.all([reader.run(prices.put("tea", 2)), reader.holds(2)])
        expect([(yield* channelsOn(blue)).length, (yield* channelsOn(green)).length]).toEqual([0, 1])
        yield* Effect.all([onGreen(prices.put("tea", 3)), reader.holds(3)])
      }).pipe(quiet)
    )
  }

  for (const consistent of [true, false]) {
    const kind = consistent ? "a consistent near cache" : "any other near cache"

    it.effect(`is not believed on a server that the commands have not reached, and says so: ${kind}`, () => {
      const { layer, lines } = recorder()
      return Effect.gen(function* () {
        const { address, blue, green, options } = yield* twoServers()
        const onBlue = yield* writerOn(blue)
        const reader = yield* readerOn(options, { consistent, invalidations: Redis.invalidations(options) })
        yield* Effect.all([onBlue(prices.put("tea", 1)), reader.holds(1)])
        address.to = green
        yield* Effect.all([kill(blue, "pubsub"), hasChannel(green), reader.read, reader.read])
        yield* onBlue(prices.put("tea", 2))
        expect(yield* reader.read).toBe(2)
        yield* poll(step(green), () => lines.length > 0)
        expect(lines).toMatchObject([{ text: expect.stringContaining("near caches hold nothing") }])
        expect(JSON.stringify(lines)).toContain("another server")
        address.to = blue
        yield* poll(Effect.andThen(step(green), channelsOn(blue)), ({ length }) => length === 1)
        yield* reader.holds(2)
      }).pipe(Effect.provide(layer))
    })
  }

  it.effect("tries again if the address has led it back to the server that the commands have left", () =>
    Effect.gen(function* () {
      const { address, blue, green, options } = yield* twoServers()
      const [onBlue, onGreen, reader] = [yield* writerOn(blue), yield* writerOn(green), yield* readerOn(options)]
      yield* Effect.all([onBlue(prices.put("tea", 1)), onGreen(prices.put("tea", 2)), reader.holds(1)])
      Object.assign(address, { to: green, next: [green, blue] })
      yield* Effect.all([kill(blue, "normal"), poll(reader.read, (price) => price === 2), hasChannel(blue)])
      yield* Effect.all([reader.read, reader.read, onGreen(prices.put("tea", 3))])
      expect(yield* reader.read).toBe(3)
      yield* poll(Effect.andThen(step(blue), channelsOn(green)), ({ length }) => length === 1)
      yield* reader.holds(3)
    }).pipe(quiet)
  )

  it.effect("keeps its connection and its values if the commands return to the same server", () =>
    Effect.gen(function* () {
      const { blue, options } = yield* twoServers()
      const reader = yield* readerOn(options)
      yield* Effect.all([reader.run(prices.put("tea", 1)), reader.holds(1)])
      const before = [yield* reader.holdsLocal, yield* channelsOn(blue)]
      yield* Effect.all([kill(blue, "normal"), reader.run(GhostDB.put("connected", 1))])
      yield* Effect.replicateEffect(step(blue), 30)
      const hits = yield* reader.hits
      expect([yield* reader.readLocal, yield* channelsOn(blue)]).toEqual(before)
      expect([yield* reader.read, yield* reader.hits]).toEqual([1, hits + 2])
    })
  )

  it.effect("may listen to a replica by an address of its own, if its near cache is not consistent", () =>
    Effect.gen(function* () {
      const { blue, green } = yield* twoServers()
      yield* Effect.all([call(green, "replicaof", "127.0.0.1", blue.port), inSync(green)])
      const invalidations = Redis.invalidations({ client: green.client, ...patient })
      const [writer, reader] = [yield* writerOn(blue), yield* readerOn(optionsOf(blue), { invalidations })]
      for (const price of [1, 2]) yield* Effect.all([writer(prices.put("tea", price)), reader.holds(price)])
    })
  )

  it.effect("goes on confirming for one client when another that has shared it is closed", () =>
    Effect.gen(function* () {
      const { options } = yield* twoServers()
      const shared = { consistent: true, invalidations: yield* Redis.invalidations(options) }
      const reader = yield* readerOn(options, shared)
      yield* reader.run(prices.put("tea", 1))
      yield* Effect.scoped(Effect.flatMap(readerOn(options, shared), ({ holds }) => holds(1)))
      yield* reader.holds(1)
    })
  )
})

describe.skipIf(!isInstalled)("a local value on the new server", () => {
  const tagKey = "ghostdb:\u0001tag:outbox-table:todos/id=1"
  const markerKey = "ghostdb:\u0001tag:outbox-local"

  /** What a writer does on the old server, and what the new one has under the key of the row's tag. */
  const losses = {
    "an expiry of a tag without a version": [write(1), undefined],
    "an expiry of a tag whose key a load has leased": [write(1), ["rpush", tagKey, "ghostdb-claim:any"]],
    "an expiry of a tag with an older version": [write(1), ["set", tagKey, '{"at":1,"id":"old"}']],
    "an expiry with keepStale": [GhostDB.expireTags(["outbox-table:todos/id=1"], { keepStale: true }), undefined],
    "a flush": [Effect.asVoid(GhostDB.flush), undefined]
  } as const

  /** The writer reaches the new server. It has finished its repair there when this ends. */
  const afterLoss = Effect.fnUntraced(function* (
    lost: Effect.Effect<unknown, unknown, GhostDB>,
    command?: readonly [string, ...Array<string>]
  ) {
    const { address, blue, green, options } = yield* twoServers()
    if (command !== undefined) yield* call(green, ...command)
    const [writer, reader] = [inProcess(yield* Redis.make(options)), yield* readerOn(optionsOf(green))]
    const before = yield* reader.holdsLocal
    yield* writer(lost)
    address.to = green
    yield* kill(blue, "normal")
    // Each step of a repair is one round trip on the writer's connection.
    yield* Effect.replicateEffect(writer(Effect.all([GhostDB.get("any"), GhostDB.awaitIdle])), 10)
    return { before, green, reader }
  })

  for (const [name, [lost, command]] of Object.entries(losses)) {
    it.effect(`ends when a writer repairs ${name}`, () =>
      Effect.gen(function* () {
        const { before, reader } = yield* afterLoss(lost, command)
        expect(yield* Effect.all([reader.readLocal, reader.readLocal])).toEqual([before + 1, before + 1])
      }).pipe(quiet)
    )
  }

  it.effect("stays when a writer repairs only entries", () =>
    Effect.gen(function* () {
      const { before, reader } = yield* afterLoss(Effect.all([prices.put("tea", 1), prices.delete("coffee")]))
      expect(yield* reader.readLocal).toBe(before)
    }).pipe(quiet)
  )

  it.effect("stays when a writer without INFO reconnects, and finds its versions", () =>
    Effect.gen(function* () {
      const server = yield* serverFor(["-info"])
      const [writer, reader] = [yield* writerOn(server), yield* readerOn({ url: urlOf(server), ...patient })]
      const before = yield* Effect.andThen(writer(write(2)), reader.holdsLocal)
      yield* Effect.all([kill(server, "normal"), Effect.replicateEffect(writer(GhostDB.get("any")), 10)])
      expect([yield* reader.readLocal, yield* call(server, "exists", markerKey)]).toEqual([before, 1])
    })
  )
})
