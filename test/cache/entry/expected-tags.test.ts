/** The round trips that guessed tags save, and what a wrong guess may cost. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Option, Redacted, Schema, type Scope } from "effect"
import { Client, GhostDB, type GhostDBService, NearCache, NodeServer, Ring, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Cluster } from "ioredis"
import { hashesOf } from "../../../src/cache/tags/TableTagPrefix.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as Sha256 from "../../../src/core/model/Sha256.ts"
import { nearCacheOn } from "../../near/processes.ts"
import { ownPrefix } from "../../redis/observed.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import * as Clocks from "../../support/Clocks.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Link from "../../support/Link.ts"

const patient = { attemptTimeout: "1 hour", deadline: "1 hour" } as const
const replicas = 100

/** Servers by their names, each behind a link. `connect` makes the client of another process. */
interface Servers {
  readonly links: ReadonlyMap<string | undefined, Link.Link>
  readonly connect: Effect.Effect<GhostDBService, unknown, Scope.Scope>
}

const onNodes = Effect.gen(function* () {
  const links = yield* Effect.forEach([0, 1, 2], () =>
    Effect.flatMap(NodeServer.make({ port: 0 }), ({ port }) => Link.make(port))
  )
  const made = Client.make({ ...patient, replicas, nodes: links.map(({ address }) => address) })
  const named = new Map(links.map((link) => [link.address, link]))
  return { links: named, connect: Effect.tap(Effect.provide(made, SocketTransport.layer), (db) => db.ping) }
})

const onRedis = (kind: "server" | "cluster") =>
  Effect.gen(function* () {
    const [ports, prefix] = [yield* shared(kind), ownPrefix()]
    const links = yield* Effect.forEach(ports, (port) => Link.make(port))
    const ends = links.map(({ address }) => ({ host: "127.0.0.1", port: Number(address.split(":")[1]) }))
    const natMap = Object.fromEntries(ends.map((end, at) => [`127.0.0.1:${ports[at]}`, end]))
    const where =
      kind === "cluster"
        ? { client: new Cluster(ends, { lazyConnect: true, natMap }) }
        : { url: `redis://${links[0]!.address}` }
    const named = new Map(links.map((link) => [`redis://${link.address}`, link]))
    return { links: named, connect: Effect.tap(Redis.make({ ...patient, ...where, prefix }), (db) => db.ping) }
  })

/** A process whose commands are watched. Those that overlap share a round trip. */
const watched = (db: GhostDBService) => {
  const backend = Service.backendOf(db)
  const seen = { trips: 0, read: [] as Array<string>, added: [] as Array<string> }
  let open = 0
  const counted = <A, E>(keys: ReadonlyArray<unknown>, command: Effect.Effect<A, E>) =>
    keys.length === 0
      ? command
      : Effect.suspend(() => {
          if (open++ === 0) seen.trips++
          return Effect.ensuring(
            command,
            Effect.sync(() => open--)
          )
        })
  const service = Service.make({
    ...backend,
    get: (key, options) => counted([key], backend.get(key, options)),
    getMany: (keys, options) => {
      seen.read.push(...keys)
      // A busy machine must not make a read give up its guesses.
      return counted(keys, backend.getMany(keys, { ...options, isGuess: undefined }))
    },
    add: (entries, options) => {
      seen.added.push(...entries.map(({ key }) => key))
      return counted(entries, backend.add(entries, options))
    },
    put: (entries, options) => counted(entries, backend.put(entries, options)),
    // A node's fence for a key that has an entry takes a request too.
    fences: (keys, isExact, options) => counted(keys, backend.fences(keys, isExact, options))
  })
  const run = inProcess(service)
  /** What an effect has sent, without the work that it leaves in the background. */
  const sentBy = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.gen(function* () {
      Object.assign(seen, { trips: 0, read: [], added: [] })
      const value = yield* run(effect)
      const sent = { value, trips: seen.trips, read: [...seen.read], added: [...seen.added] }
      yield* run(GhostDB.awaitIdle)
      return sent
    })
  const tripsOf = <A, E>(effect: Effect.Effect<A, E, GhostDB>) => Effect.map(sentBy(effect), ({ trips }) => trips)
  return { service, run, sentBy, tripsOf }
}

const options = { ttl: "1 hour", readTimeout: "1 hour" } as const
const byNumber = { ...options, key: Schema.Number }
const declaring = (...tags: ReadonlyArray<string>) => Effect.as(GhostDB.dependsOn(tags), "value")

const rows = GhostDB.store("row", Schema.String, byNumber)
const texts = GhostDB.store("text", Schema.String, options)
const ownRows = GhostDB.store("own row", Schema.String, { ...byNumber, namespace: "required" })
const ownTexts = GhostDB.store("own text", Schema.String, { ...options, namespace: "required" })
const pages = GhostDB.store("page", Schema.String, { ...byNumber, inheritTags: true })
const parts = GhostDB.store("part", Schema.String, { ...byNumber, clearable: true, tags: (_, id) => [`row:${id}`] })
const byValue = GhostDB.store("value", Schema.Number, { ...byNumber, tags: (value) => [`row:${value}`] })
const lists = GhostDB.store("list", Schema.String, {
  ...options,
  key: Schema.Struct({ page: Schema.Number, of: Schema.Struct({ org: Schema.String }) })
})
const sessions = GhostDB.store("session", Schema.String, { ...options, key: Schema.Redacted(Schema.String) })

type Form = readonly [read: (id: number) => Effect.Effect<unknown, unknown, GhostDB>, tagOf?: (id: number) => string]

/** The ways in which an entry gets a tag that its options do not name. */
const forms: Record<string, Form> = {
  dependsOn: [(id) => rows.getOrElse(id, declaring("rows", `row:${id}`))],
  "a tag in the middle of which the key is": [
    (id) => rows.getOrElse(id, declaring(`a${id}b/${id}`)),
    (id) => `a${id}b/${id}`
  ],
  "a tag of the value": [(id) => byValue.getOrElse(id, Effect.succeed(id))],
  "an object as the key": [
    (id) => lists.getOrElse({ page: 1, of: { org: `o-${id}` } }, declaring(`org=o-${id}`, "plan=1")),
    (id) => `org=o-${id}`
  ],
  "a key of several pieces": [(id) => texts.getOrElse(`org:${id}:todos`, declaring(`row:${id}`))],
  "a tenant": [(id) => GhostDB.withNamespace(ownRows.getOrElse(id, declaring("rows", `row:${id}`)), `t${id % 7}`)],
  "a tenant's name in the tag": [
    (id) => GhostDB.withNamespace(ownTexts.getOrElse("settings", declaring(`row:${id}`)), id)
  ],
  "a secret": [
    (id) => sessions.getOrElse(Redacted.make(`token-${id}`), declaring(`sha=${Sha256.hex(`token-${id}`)}`)),
    (id) => `sha=${Sha256.hex(`token-${id}`)}`
  ],
  "a secret that looks like a uuid": [
    (id) => {
      const token = `${id}`.padStart(32, "a")
      return sessions.getOrElse(Redacted.make(token), declaring(...hashesOf(token)))
    },
    (id) => hashesOf(`${id}`.padStart(32, "a"))[1]!
  ],
  "a store without a name": [
    (id) =>
      GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour", expiry: "exact" }).getOrElse(
        `user:${id}`,
        declaring(`row:${id}`)
      )
  ],
  getOrElseMany: [(id) => rows.getOrElseMany([id], () => Effect.as(declaring(`row:${id}`), new Map([[id, "value"]])))],
  "a lookup": [(id) => rows.lookup(id, declaring(`row:${id}`))]
}

const servers: ReadonlyArray<readonly [string, Effect.Effect<Servers, unknown, Scope.Scope>, isSkipped: boolean]> = [
  ["nodes", onNodes, false],
  ["Redis", onRedis("server"), !isInstalled],
  ["a Cluster", onRedis("cluster"), !isInstalled]
]

for (const [name, start, isSkipped] of servers) {
  const two = Effect.flatMap(start, ({ connect }) =>
    Effect.zipWith(connect, connect, (here, there) => ({ db: here, here: watched(here), there: watched(there) }))
  )

  describe.skipIf(isSkipped)(`on ${name}`, () => {
    it.live(
      "without the option namespace, a key's first load makes its version outside, and a hit takes one round trip",
      () =>
        Effect.gen(function* () {
          const { here } = yield* two
          const read = (tenant: string, id: number) =>
            here.tripsOf(GhostDB.withNamespace(rows.getOrElse(id, declaring("rows", `row:${id}`)), tenant))
          for (const id of [1, 2, 3]) yield* Effect.all([read("a", id), read("b", id)])
          // On Redis, the new version shares the round trip of the claim.
          const miss = name === "nodes" ? 4 : 3
          expect(yield* Effect.all([read("c", 51), read("c", 51), read("c", 52)])).toEqual([miss, 1, miss])
        })
    )

    for (const [form, [read, tagOf = (id: number) => `row:${id}`]] of Object.entries(forms)) {
      it.live(`with ${form}, a hit takes one round trip, and a miss three`, () =>
        Effect.gen(function* () {
          const { here, there } = yield* two
          for (const id of [1, 2, 3, 40]) yield* there.tripsOf(read(id))
          for (const id of [1, 2, 3]) yield* here.tripsOf(read(id))
          const trips = yield* Effect.all({
            unreadKey: here.tripsOf(read(40)),
            firstMiss: here.tripsOf(read(51)),
            hit: here.tripsOf(read(51)),
            afterWrite: Effect.andThen(there.run(GhostDB.expireTags([tagOf(51)])), here.tripsOf(read(51)))
          })
          expect(trips).toEqual({ unreadKey: 1, firstMiss: 3, hit: 1, afterWrite: 3 })
        })
      )

      it.live(`with ${form}, a miss behind a near cache takes three round trips too`, () =>
        Effect.gen(function* () {
          const { here } = yield* two
          const near = yield* nearCacheOn(here.service, { absenceTtl: undefined })
          const tripsOf = (effect: ReturnType<typeof read>) => here.tripsOf(near.run(effect))
          for (const id of [1, 2, 3, 40]) yield* tripsOf(read(id))
          const afterWrite = Effect.andThen(near.run(GhostDB.expireTags([tagOf(51)])), tripsOf(read(51)))
          const trips = yield* Effect.all({
            firstMiss: tripsOf(read(51)),
            hit: tripsOf(read(51)),
            nearHit: tripsOf(read(51)),
            whileHeld: afterWrite,
            beforeItIsHeld: afterWrite
          })
          expect(trips).toEqual({ firstMiss: 3, hit: 1, nearHit: 0, whileHeld: 3, beforeItIsHeld: 3 })
        })
      )
    }

    it.live("a hit takes one round trip with inherited tags, by get and in a batch", () =>
      Effect.gen(function* () {
        const { here, there } = yield* two
        const page = (id: number) => pages.getOrElse(id, parts.getOrElse(id, Effect.succeed("part")))
        yield* there.run(Effect.forEach([1, 2, 3, 4, 5], page))
        yield* here.run(page(1))
        const reads = [page(2), pages.get(3), pages.getMany([4, 5])]
        expect(yield* Effect.forEach(reads, here.tripsOf<unknown, unknown>)).toEqual([1, 1, 1])
      })
    )

    it.live("the tags of joined rows take a second round trip only for a key that the process has not read", () =>
      Effect.gen(function* () {
        const { here, there } = yield* two
        const list = (id: number) => rows.getOrElse(id, declaring(`org:${id}`, `user:${id * 37}`, `user:${id * 41}`))
        const ids = [1, 2, 3, 4]
        yield* there.run(Effect.forEach(ids, list))
        const round = Effect.forEach(ids, (id) => here.tripsOf(list(id)))
        expect(yield* round).toEqual([2, 2, 2, 2])
        expect(yield* round).toEqual([1, 1, 1, 1])
      })
    )

    it.live("a wrong guess costs the second round trip, and decides nothing", () =>
      Effect.gen(function* () {
        const { here, there } = yield* two
        for (const id of [1, 2]) yield* here.run(rows.getOrElse(id, declaring(`row:${id}`)))
        yield* there.run(Effect.forEach([8, 9], (id) => rows.getOrElse(id, declaring(`other:${id}`))))
        yield* there.run(GhostDB.expireTags(["row:8", "other:9"]))
        const { read, trips, value } = yield* here.sentBy(rows.get(8))
        expect([value, trips]).toEqual([Option.some("value"), 2])
        expect(read).toContain(ReservedKeys.tag("row:8"))
        expect(yield* here.run(rows.get(9))).toEqual(Option.none())
      })
    )

    it.live("a load's entry does not get a guessed tag, and its version ends in about ten minutes", () =>
      Effect.gen(function* () {
        const { db, here } = yield* two
        for (const id of [1, 2]) yield* here.tripsOf(rows.getOrElse(id, declaring(`row:${id}`)))
        const { added } = yield* here.sentBy(rows.getOrElse(3, Effect.succeed("value")))
        expect(added).toEqual(name === "nodes" ? [] : [ReservedKeys.tag("row:3")])
        for (const key of added) {
          const version = yield* Service.backendOf(db).get(key, { withTimeLeft: true })
          expect(version).toMatchObject({ timeLeft: expect.toSatisfy((millis) => millis <= 11 * 60_000) })
        }
        yield* here.run(GhostDB.expireTags(["row:3"]))
        expect(yield* here.run(rows.get(3))).toEqual(Option.some("value"))
      })
    )

    it.live("rows that are missing make versions only once, although the rows that exist have those tags", () =>
      Effect.gen(function* () {
        const { here } = yield* two
        const load = (id: number) => here.sentBy(rows.getOrElse(id, declaring(`items:${id}`)))
        yield* Effect.forEach([1, 2], load)
        const missing = yield* Effect.forEach([3, 4, 5], (id) =>
          here.sentBy(Effect.flip(rows.getOrElse(id, Effect.fail(id))))
        )
        expect(missing.map(({ added }) => added.length)).toEqual([name === "nodes" ? 0 : 1, 0, 0])
        const later = yield* Effect.forEach(
          Array.from({ length: 17 }, (_, at) => 100 + at),
          load
        )
        expect([later[0]!.trips, later[16]!.trips]).toEqual([name === "nodes" ? 3 : 4, 3])
      })
    )

    it.live("a key's tags are kept when a tag that seemed constant is none", () =>
      Effect.gen(function* () {
        const { here } = yield* two
        const ids = Array.from({ length: 20 }, (_, at) => 100 + at)
        const round = Effect.forEach(ids, (id) => here.tripsOf(rows.getOrElse(id, declaring(`author:${id >> 2}`))))
        yield* Effect.all([round, round])
        expect(yield* round).toEqual(ids.map(() => 1))
      })
    )

    it.live("the guesses follow a deploy that changes the tags", () =>
      Effect.gen(function* () {
        const { here } = yield* two
        const load = (kind: string) => (id: number) => here.sentBy(rows.getOrElse(id, declaring(`${kind}:${id}`)))
        yield* Effect.forEach([11, 12, 13, 14, 15, 16, 17, 18, 19, 20], load("old"))
        const sent = yield* Effect.forEach([21, 22, 23, 24], load("new"))
        expect(sent.slice(2).map(({ read }) => read.slice(1))).toEqual([
          [ReservedKeys.tag("new:23")],
          [ReservedKeys.tag("new:24")]
        ])
      })
    )

    it.live("an expiry between the lookup and dependsOn is not missed", () =>
      Effect.gen(function* () {
        const { here, there } = yield* two
        for (const id of [1, 2]) yield* here.run(rows.getOrElse(id, declaring(`row:${id}`)))
        const late = Effect.andThen(there.run(GhostDB.expireTags(["row:3"])), declaring("row:3"))
        yield* here.run(rows.getOrElse(3, late))
        expect(yield* there.run(rows.get(3))).toEqual(Option.none())
      })
    )

    for (const isNear of name === "Redis" ? [] : [false, true]) {
      it.live(`no read waits for the silent server of a wrong guess${isNear ? ", behind a near cache" : ""}`, () =>
        Effect.gen(function* () {
          const { connect, links } = yield* start
          const [db, there] = [yield* connect, inProcess(yield* connect)]
          const notes = GhostDB.store("note", Schema.String, byNumber)
          const ring = Ring.make(
            [...links.values()].map(({ address }) => address),
            { replicas }
          )
          const serverOf = (key: string) =>
            Service.backendOf(db)
              .locate?.(key)
              .pipe(Effect.map(({ server }) => server)) ?? Effect.succeed(Ring.owner(ring, key))
          // The ids differ in length. A Cluster's hash is linear, so under some prefixes all ids of one length would
          // put an entry and its tag on the same server.
          const places = yield* Effect.forEach(
            Array.from({ length: 100 }, (_, at) => 10 ** (2 + (at % 10)) + at),
            (id) => Effect.all([Effect.succeed(id), serverOf(`note:${id}`), serverOf(ReservedKeys.tag(`row:${id}`))])
          )
          const [id, , ofGuess] = places.find(([, ofEntry, ofGuess]) => ofEntry !== ofGuess)!
          yield* there(notes.put(id, "value"))
          const near = Layer.provide(
            NearCache.layer({ capacity: 100, ttl: "1 minute", consistent: false }),
            Layer.succeed(GhostDB, db)
          )
          const here = inProcess(isNear ? Context.get(yield* Layer.build(near), GhostDB) : db)
          yield* here(Effect.forEach([1, 2, 3], (id) => notes.getOrElse(id, declaring(`row:${id}`))))
          yield* here(GhostDB.awaitIdle)
          const link = links.get(ofGuess)!
          yield* link.freeze
          // No timeout ends the wait, so only a read that gives up its guess answers while the link is frozen.
          expect(yield* here(notes.get(id))).toEqual(Option.some("value"))
          yield* link.thaw
        })
      )
    }
  })
}

describe.skipIf(!isInstalled)("a guessed tag on Redis", () => {
  it.live("invalidates a key's first load, even if the process that expires it has a clock that is behind", () =>
    Effect.gen(function* () {
      const { connect } = yield* onRedis("server")
      const [here, there] = [inProcess(yield* connect), inProcess(yield* connect)]
      const { clock, step } = yield* Clocks.settable
      yield* step(-3_600_000)
      for (const id of [1, 2]) yield* here(byValue.getOrElse(id, Effect.succeed(id)))
      const expire = Effect.provideService(there(GhostDB.expireTags(["row:3"])), Clock.Clock, clock)
      yield* here(byValue.getOrElse(3, Effect.as(expire, 3)))
      expect(yield* there(Effect.all([byValue.get(2), byValue.get(3)]))).toEqual([Option.some(2), Option.none()])
    })
  )
})

describe("what a client remembers", () => {
  const one = Effect.map(
    Effect.flatMap(onNodes, ({ connect }) => connect),
    watched
  )

  it.live("a guess never shows a Redacted to the server", () =>
    Effect.gen(function* () {
      const here = yield* one
      const session = (token: string, tag: string) => sessions.getOrElse(Redacted.make(token), declaring(tag))
      for (const token of ["first", "second"]) yield* here.run(session(token, `token=${token}`))
      const { read } = yield* here.sentBy(session("hidden", "none"))
      expect(read.join()).not.toContain("hidden")
    })
  )

  it.live("nor any other part of a key that the server sees only as a digest", () =>
    Effect.gen(function* () {
      const here = yield* one
      const key = Schema.Struct({ user: Schema.String, password: Schema.Redacted(Schema.String) })
      const logins = GhostDB.store("login", Schema.String, { ...options, key })
      const login = (user: string, tag: string) =>
        logins.getOrElse({ user, password: Redacted.make("x") }, declaring(tag))
      for (const user of ["ann", "bob"]) yield* here.run(login(user, `name=${user}`))
      const { read } = yield* here.sentBy(login("hidden", "none"))
      expect(read.join()).not.toContain("hidden")
    })
  )

  it.live("is bounded: the tags of the keys that it has read first are forgotten", () =>
    Effect.gen(function* () {
      const here = yield* one
      const long = (id: number) => rows.getOrElse(id, declaring(`${id * 7}`.padEnd(50_000, "x")))
      for (let id = 0; id < 50; id++) yield* here.run(long(id))
      expect([yield* here.tripsOf(long(49)), yield* here.tripsOf(long(0))]).toEqual([1, 2])
    })
  )
})
