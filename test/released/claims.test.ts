/**
 * The outbox's claims are a stored format, in the database and in the cache. With another one, a process in a deploy
 * would be the guest of its own cache, or take the notes of another.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Record } from "effect"
import { count, isolated, noPolls, notes, pollingOnce, run, serverLayer, value } from "../outbox/support.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { cacheIdPrefix, claims, type Node, of, processesOf, reset, schemas, startNode } from "./declaredTables.ts"
import { codeSince, isSince, previous, type Release, sources } from "./releases.ts"

const releases = await codeSince("0.10.0-e14565d")

const { migration, startProcess } = processesOf((release) => ({ orgs: of(release).orgs }), {
  orgs: { rows: ({ orgs }) => orgs.all }
})

const queue = "orgs@11c34343"
const markKey = `\u0001outbox:${queue}/claim`

const migrate = (release: Release) => run(...schemas.plain, migration(release), `delete from ${notes}`)
const write = run("insert into orgs values (1)")

/** Starts a process, and waits until it has a hit, which only the holder of the claim can have. */
const startHolder = (release: Release, server: string) =>
  Effect.tap(pollingOnce(startProcess(release, server)), ({ fill }) => fill("probe"))

/** Starts a holder that takes a note, by which the earlier holders get new marks. */
const startTaking = (release: Release, server: string) =>
  Effect.tap(startHolder(release, server), ({ applyNotes }) => Effect.andThen(write, applyNotes))

/** Starts a process whose cache is a `GhostDBMemory`. */
const startInMemory = (release: Release) =>
  Layer.build(Layer.provide(release.Outbox.layer([of(release).orgs], noPolls), release.GhostDBMemory()))

const json = (query: string) => Effect.map(value(query), (text) => JSON.parse(text))

const storedClaims = Effect.all({
  claims: json(`select json_object_agg(queue, state) from ${claims}`),
  held: json("select held from ghostdb.ghostdb_outbox_layers order by seen desc limit 1")
})

/** The ids, marks and times differ in each run, so words take their places. */
const withWords = <Stored extends Effect.Success<typeof storedClaims>>(stored: Stored, began: number): Stored => {
  const holders: ReadonlyArray<{ cache: string; mark: string; memory?: string }> = stored.claims[queue].holders
  const text = holders.reduce(
    (text, { cache, mark, memory }, at) => text.replaceAll(memory ?? cache, `id ${at}`).replaceAll(mark, `mark ${at}`),
    JSON.stringify(stored, (_, one) => (typeof one === "number" && began <= one && one <= Date.now() ? "time" : one))
  )
  return JSON.parse(text)
}

/** What a release stores while a `GhostDBMemory` holds the claim. */
const storedInMemoryBy = (release: Release) =>
  Effect.gen(function* () {
    const began = Date.now()
    yield* run(`delete from ${claims}`)
    yield* startInMemory(release)
    return withWords(yield* storedClaims, began)
  }).pipe(Effect.scoped)

/** What a release stores while the second cache stands in for the first. */
const storedBy = (release: Release, first: Node, second: Node) =>
  Effect.gen(function* () {
    const began = Date.now()
    yield* Effect.all([reset(first), reset(second)])
    yield* Effect.scoped(startHolder(release, first.address))
    yield* startTaking(release, second.address)
    const entries = yield* poll(second.node.entries, (all) => all.some(({ key }) => key === markKey))
    const stored = {
      ...(yield* storedClaims),
      cache: Object.fromEntries(
        entries
          .filter(({ key }) => key === markKey || key.startsWith(cacheIdPrefix))
          .map(({ key, value }) => [key, JSON.parse(value)])
      )
    }
    return withWords(stored, began)
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the claims", (it) => {
    describe.each(releases)("of $name", ({ name, release }) => {
      it.effect("have the rows, the cache's ids and the mark that the sources store", () =>
        Effect.gen(function* () {
          yield* migrate(release)
          const nodes = [yield* startNode, yield* startNode] as const
          const stored = yield* storedBy(release, ...nodes)
          assert.deepStrictEqual(stored.held, { [queue]: "id 1" })
          assert.include(stored.cache, { [markKey]: "mark 1", [`${cacheIdPrefix}3/id 1`]: true })
          assert.deepStrictEqual(yield* storedBy(sources, ...nodes), stored)
        }).pipe(isolated())
      )

      it.effect.skipIf(!isInstalled)("have the address of Redis that the sources store", () =>
        Effect.gen(function* () {
          yield* migrate(release)
          const url = Servers.urlOf(yield* Servers.start(yield* Servers.freePort))
          const addressBy = (code: Release) =>
            Effect.andThen(
              Effect.scoped(Effect.all([run(`delete from ${claims}`), startHolder(code, url)])),
              value(`select state #>> '{holders,0,address}' from ${claims}`)
            )
          const address = yield* addressBy(release)
          assert.match(address, /^[\da-f]{16}$/)
          assert.strictEqual(yield* addressBy(sources), address)
        }).pipe(isolated())
      )

      if (isSince("0.11.0-68d9281", name)) {
        it.effect("have the id of a GhostDBMemory where the sources store it", () =>
          Effect.gen(function* () {
            yield* migrate(release)
            const stored = yield* storedInMemoryBy(release)
            assert.deepStrictEqual(stored.held, { [queue]: "id 0" })
            assert.include(stored.claims[queue].holders[0], { cache: "in-process", memory: "id 0" })
            assert.deepStrictEqual(yield* storedInMemoryBy(sources), stored)
          }).pipe(isolated())
        )
      }

      // Only neighbouring releases run side by side.
      if (name !== previous) return

      it.effect("are not kept from the release's cache by a running GhostDBMemory of the sources", () =>
        Effect.gen(function* () {
          yield* migrate(release)
          const { address } = yield* startNode
          const holders = value(`select jsonb_array_length(state -> 'holders') from ${claims}`)
          yield* Effect.scoped(Effect.andThen(startInMemory(sources), startHolder(release, address)))
          yield* startInMemory(sources)
          assert.strictEqual(yield* holders, "2")
          yield* startHolder(release, address)
          assert.strictEqual(yield* holders, "1")
        }).pipe(isolated())
      )

      for (const [whose, migrating] of Record.toEntries({ "the release's": release, "the sources'": sources })) {
        for (const [who, first, next] of [
          ["the release comes first", release, sources],
          ["the sources come first", sources, release]
        ] as const) {
          it.effect(`keep a guest from the holder's notes if ${who}, after ${whose} migration`, () =>
            Effect.gen(function* () {
              yield* migrate(migrating)
              const [own, other] = [yield* startNode, yield* startNode]
              const holder = yield* startHolder(first, own.address)
              const guest = yield* pollingOnce(startProcess(next, other.address))
              yield* Effect.all([holder.fill("reader"), write, guest.applyNotes])
              assert.strictEqual(yield* count(), 1)
              yield* holder.applyNotes
              assert.deepStrictEqual(yield* holder.missingIn("reader"), ["orgs"])
            }).pipe(isolated())
          )

          it.effect(`stay with a running GhostDBMemory beside another if ${who}, after ${whose} migration`, () =>
            Effect.gen(function* () {
              yield* migrate(migrating)
              const holder = value(`select state #>> '{holders,-1,memory}' from ${claims}`)
              yield* startInMemory(first)
              const id = yield* holder
              assert.isNotEmpty(id)
              yield* startInMemory(next)
              assert.strictEqual(yield* holder, id)
            }).pipe(isolated())
          )

          it.effect(`end a returning cache's entries once if ${who}, after ${whose} migration`, () =>
            Effect.gen(function* () {
              yield* migrate(migrating)
              const [own, other] = [yield* startNode, yield* startNode]
              const missingFor = (code: Release) =>
                startHolder(code, own.address).pipe(
                  Effect.flatMap(({ fill, missingIn }) => Effect.tap(missingIn("reader"), () => fill("reader"))),
                  Effect.scoped
                )
              yield* missingFor(first)
              yield* Effect.scoped(startTaking(next, other.address))
              assert.deepStrictEqual(yield* missingFor(first), ["orgs"])
              assert.isEmpty(yield* missingFor(next))
            }).pipe(isolated())
          )
        }
      }
    })
  })
)
