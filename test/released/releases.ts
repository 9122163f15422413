/** The code of earlier releases, as it was published, and where processes that have different ones meet. */
import { readFileSync } from "node:fs"
import { setTimeout } from "node:timers/promises"
import { pathToFileURL } from "node:url"
import { Context, Effect, Layer, type Scope } from "effect"
import * as current from "effect-ghostdb"
import * as KeyValueStore from "effect-ghostdb/KeyValueStore"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Persistence from "effect-ghostdb/Persistence"
import * as RateLimiter from "effect-ghostdb/RateLimiter"
import * as Redis from "effect-ghostdb/Redis"
import * as Reports from "../../src/cache/stats/Reports.ts"
import { freePort, start } from "../redis/servers.ts"
import { host } from "../support/host.ts"
import { bundleOf, previous, type ReleaseName, releases } from "../support/releasedCode.ts"
import * as TestClock from "../support/TestClock.ts"

export { previous, type ReleaseName, releases }

/** What the entry points of a release export. */
export type Release = typeof current & {
  readonly KeyValueStore: typeof KeyValueStore
  readonly Outbox: typeof Outbox
  readonly Persistence: typeof Persistence
  readonly RateLimiter: typeof RateLimiter
  readonly Redis: typeof Redis
  /** No entry point has this module. `ghostdb stores` and `ghostdb ui` read the reports of programs with it. */
  readonly Reports: Pick<typeof Reports, "read">
}

/** The current sources. */
export const sources: Release = { ...current, KeyValueStore, Outbox, Persistence, RateLimiter, Redis, Reports }

/** Whether a release has what came with `first`. */
export const isSince = (first: ReleaseName, release: string): boolean =>
  !releases.slice(0, releases.indexOf(first)).some((earlier) => earlier === release)

/** Whether the tests run a release's code. Older code comes from git's history, so it runs only with `RELEASES=all`. */
export const runsCodeOf = (release: ReleaseName): boolean => release === previous || process.env.RELEASES === "all"

/** The URL of the file with the code of a release. */
export const fileOf = (release: string): string => pathToFileURL(bundleOf(release)).href

/** The recorded modules of a release, by its folder. Their declarations are those of today, as far as the tests here go. */
export const load = async (release: string): Promise<Release> => await import(fileOf(release))

/** The text of a file in a release's folder. */
export const recorded = (release: string, file: string): string =>
  readFileSync(new URL(`./${release}/${file}`, import.meta.url), "utf8")

/** Every release from `first` on, for tests of what is on record. `release` is its code, if the tests run that. */
export const recordsSince = (first: ReleaseName) =>
  Promise.all(
    releases
      .filter((name) => isSince(first, name))
      .map(async (name) => ({ name, release: runsCodeOf(name) ? await load(name) : undefined }))
  )

/** The releases from `first` on whose code the tests run. The previous one is always among them. */
export const codeSince = async (first: ReleaseName) =>
  (await recordsSince(first)).flatMap(({ name, release }) => (release === undefined ? [] : [{ name, release }]))

/** An entry as it is stored. */
export interface Entry {
  readonly key: string
  readonly value: string
  /** True for the claim of a key on Redis whose value is being loaded. A claim is a list with one element. */
  readonly isClaim?: true
}

/** Servers that processes share. */
export interface Place {
  /** The service of a new process that has this release. */
  readonly join: (release: Release) => Effect.Effect<current.GhostDBService, never, Scope.Scope>
  readonly write: (entry: Entry) => Effect.Effect<unknown>
  readonly entries: Effect.Effect<ReadonlyArray<Entry>>
}

/** Lets the test's clock go on as that of the servers does: a command may pause before it is sent again. */
const timePasses = Effect.forkScoped(
  Effect.forever(
    Effect.andThen(
      Effect.promise(() => setTimeout(10)),
      TestClock.adjust("10 millis")
    )
  )
)

/** Nodes of a release. */
export const nodesOf = (release: Release): Effect.Effect<Place, never, Scope.Scope> =>
  Effect.gen(function* () {
    yield* timePasses
    const servers = yield* Effect.orDie(release.NodeServer.cluster({ host, nodes: 2 }))
    const nodes = servers.map(({ address }) => address)
    return {
      join: ({ Client, GhostDB, SocketTransport }) =>
        Layer.build(Layer.provide(Client.layer({ nodes }), SocketTransport.layer)).pipe(
          Effect.map((context) => Context.get(context, GhostDB)),
          Effect.orDie
        ),
      // To each node, whichever has the key. Kinds may share a tag version, and a node would keep the later one.
      write: ({ key, value }) =>
        Effect.forEach(servers, ({ node }) =>
          Effect.forEach(["delete", "put"] as const, (command) =>
            node.handle(command, `{"Gobj":{"Key":${JSON.stringify(key)},"Value":${value},"TTL":-1}}`)
          )
        ),
      entries: Effect.map(
        Effect.forEach(servers, ({ node }) => node.entries),
        (entries) => entries.flat().map(({ key, value }) => ({ key, value }))
      )
    }
  })

/** A Redis server, with the prefix that keys have there unless a program chooses another. */
export const redis: Effect.Effect<Place, never, Scope.Scope> = Effect.gen(function* () {
  yield* timePasses
  const { client, port } = yield* Effect.flatMap(freePort, start)
  const entryOf = async (key: string): Promise<Entry> =>
    (await client.type(key)) === "list"
      ? { key, value: (await client.lindex(key, 0)) ?? "", isClaim: true }
      : { key, value: (await client.get(key)) ?? "" }
  return {
    join: ({ Redis }) => Redis.make({ url: `redis://127.0.0.1:${port}` }),
    write: ({ isClaim, key, value }) =>
      Effect.promise<unknown>(() => (isClaim ? client.rpush(key, value) : client.set(key, value))),
    entries: Effect.promise(async () => {
      const keys = (await client.keys("*")).sort()
      return Promise.all(keys.map(entryOf))
    })
  }
})
