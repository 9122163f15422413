/** What `ghostdb stores` tells of why stores load, on nodes and on Redis. */

import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, References } from "effect"
import { GhostDB, Stats } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { ReportedStore } from "../../../src/cache/stats/StatsReports.ts"
import { summarize } from "../../../src/cli/reports/sumReports.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { clientOf } from "../../support/clients.ts"
import { type Cause, causes, sixStores, traffic } from "../causes.ts"
import { noCounts } from "../noCounts.ts"
import { cliFor, cluster, live } from "../scene.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const onNodes = Effect.map(cluster(), ({ ghostdb, servers }) => ({
  ghostdb,
  client: clientOf(servers, { ...patient, maxRequestBytes: 2 ** 16 })
}))

const onRedis = Effect.gen(function* () {
  const url = `redis://127.0.0.1:${(yield* shared("server"))[0]}`
  const prefix = `${crypto.randomUUID()}:`
  const ghostdb = (args: ReadonlyArray<string>) => cliFor(url).ghostdb([...args, "--prefix", prefix])
  return { ghostdb, client: Redis.layer({ ...patient, url, prefix }) }
})

/** Runs 30 rounds in each store, and returns the command once their numbers are reported. */
const reported = Effect.fnUntraced(function* (
  start: typeof onNodes | typeof onRedis,
  stores: Readonly<Record<string, Cause>>
) {
  const { client, ghostdb } = yield* start
  const context = yield* Layer.build(client)
  yield* traffic(stores, 30).pipe(Effect.provideService(References.MinimumLogLevel, "None"), Effect.provide(context))
  yield* Effect.provide(Layer.build(Stats.layer({ interval: "1s" })), context)
  const ended = yield* Effect.repeat(ghostdb(["stores"]), { until: ({ code }) => code === 0 })
  return { ...ended, context, ghostdb }
})

const conclusions: Readonly<Record<keyof typeof causes, string>> = {
  uniqueKeys: "Most lookups found no entry",
  deletedKey: "Most lookups found no entry",
  shortTtl: "Most misses found an expired entry",
  expiredTag: "Most misses found an invalidated entry",
  clearedStore: "Most misses found an invalidated entry",
  unfitValue: "Most loaded values did not fit the schema",
  failingLoad: "Most loads failed",
  unfitKey: "Most misses had a key that does not fit",
  transaction: "Most misses were reads in a transaction",
  missingRow: "Most loads found nothing for their key",
  writeDuringLoad: "Most loads were overtaken",
  largeValue: "Most loaded values were too large",
  zeroTtl: "Most loaded values had a TTL of 0",
  newVersions: "Most misses found another version's entry",
  none: "$"
}

for (const [name, start, isSkipped] of [
  ["nodes", onNodes, false],
  ["Redis", onRedis, !isInstalled]
] as const) {
  describe.skipIf(isSkipped)(`on ${name}`, () => {
    live("six stores show six reasons, with their meanings, and standard output has one row for each", () =>
      Effect.gen(function* () {
        const { stderr, stdout } = yield* reported(start, sixStores)
        const rows = stdout.trimEnd().split("\n")
        assert.deepStrictEqual(
          rows.map((row) => row.split(" ")[0]),
          ["STORE", ...Object.keys(sixStores)]
        )
        for (const row of [
          /^amber +loads +failed 30 \(100\.0%\)$/m,
          /^birch +reads +invalidated 29 \(96\.7%\), absent 1 \(3\.3%\)$/m,
          /^cedar +reads +transaction 30 /m,
          /^delta +reads +absent 30 \(100\.0%\)\nember/m,
          /^birch +invalidations +value unchanged 29$/m,
          /^ember +loads +unfit 30 /m,
          /^fjord +reads +expired 29 /m,
          /^reads +expired +the entry's TTL had passed$/m,
          /^loads +failed +the load failed$/m
        ]) {
          assert.match(stderr, row, stderr)
        }
      })
    )

    live("each cause of misses gets its conclusion", () =>
      Effect.gen(function* () {
        // Only the client of nodes has a limit that this value exceeds.
        const { largeValue: _, ...common } = causes
        const stores = name === "nodes" ? causes : common
        const { stdout } = yield* reported(start, stores)
        for (const [store, conclusion] of Object.entries(conclusions).filter(([store]) => store in stores)) {
          assert.match(stdout, new RegExp(`^${store} .* 0 +0 *${conclusion}`, "m"), stdout)
        }
      })
    )
  })
}

describe.skipIf(!isInstalled)("without reports", () => {
  live("the message names the prefix on Redis only", () =>
    Effect.gen(function* () {
      const said = (start: typeof onNodes | typeof onRedis) =>
        Effect.flatMap(start, ({ ghostdb }) => ghostdb(["stores"]))
      assert.match((yield* said(onRedis)).stderr, /reports its stores under the prefix "[-\w]+:": add Stats/)
      assert.match((yield* said(onNodes)).stderr, /reports its stores: add Stats/)
    })
  )
})

const usual = { ...noCounts, hits: 900, misses: 100, loads: 100, loadMillis: 900 }

live("the reasons of several processes are summed, and names stay text", () =>
  Effect.gen(function* () {
    const store = "a\u001b[2J"
    const { context, ghostdb } = yield* reported(onNodes, { [store]: causes.failingLoad })
    const stores = [{ store, ...usual, missReasons: { expired: 100 } }]
    const backend = backendOf(yield* Effect.provide(GhostDB, context))
    yield* backend.put([
      { key: ReservedKeys.report("earlier"), value: { process: "earlier", until: 2 ** 52, stores }, ttl: 3600 },
      { key: ReservedKeys.report(""), value: ["earlier"], ttl: 3600 }
    ])
    const { stderr } = yield* Effect.repeat(ghostdb(["stores"]), {
      until: ({ stdout }) => stdout.includes(" 130 ")
    })
    assert.match(stderr, /^a\\u001b\[2J +reads +hit 900 .*, expired 100 .*, absent 30 /m)
    assert.match(stderr, /^a\\u001b\[2J +loads +stored 100 .*, failed 30 /m)
    assert.deepInclude(JSON.parse((yield* ghostdb(["stores", "--json"])).stdout).stores[0], {
      misses: 130,
      processes: 2,
      missReasons: { absent: 30, expired: 100 },
      notStored: { failed: 30 }
    })
    const { stdout } = yield* ghostdb(["stores", "--prometheus"])
    assert.match(stdout, /^ghostdb_client_store_not_stored_total\{.*,reason="failed"\} 30$/m)
  })
)

const often = { hits: 10, missReasons: { absent: 100 } }

it.each<readonly [Partial<ReportedStore>, RegExp]>([
  [{ notStored: { inner: 100 } }, /read a table that no outbox watches/],
  [{ reloads: 50, unchanged: 49 }, /^Reloads hardly ever found a new value: a longer TTL would do/],
  [{ reloads: 50, unchanged: 1 }, /^Reloads hardly ever found the same value/],
  [{ hits: 10, missReasons: { expired: 100 }, reloads: 99, unchanged: 99 }, /^Reloads hardly ever found a new value/],
  [{ unchangedAfterInvalidation: 60 }, /^Most loads followed an invalidation and found the same value/],
  [{ unchangedAfterInvalidation: 40 }, /^$/],
  [{ audited: 9, outdated: 1 }, /^An invalidation is missing/],
  [{ audited: 9, failedAudits: 30 }, /^Most audits checked nothing/],
  [{ ...often, notStored: { failed: 40 } }, /^Most lookups found no entry/],
  [{ ...often, notStored: { failed: 40, unfit: 40 } }, /^$/],
  [{ hits: 10, missReasons: { absent: 34, expired: 33, outage: 33 } }, /^$/],
  [{ hits: 10, missReasons: { ofLaterRelease: 100 } }, /^$/],
  [{ missReasons: { invalidated: 100 } }, /^$/],
  [{ hits: 0, misses: 5, missReasons: { expired: 5 } }, /^$/],
  [{ reloads: 3, unchanged: 3 }, /^$/],
  [{ hits: 0, misses: 0 }, /^$/]
])("concludes from %j", (numbers, conclusion) => {
  const stores = [{ store: "a", ...usual, ...numbers }]
  assert.match(summarize([{ process: "p", until: 0, stores }])[0]!.conclusion, conclusion)
})

// A report does not say whether its program uses PostgreSQL.
it.each<Partial<ReportedStore>>([{ unchangedAfterInvalidation: 60 }, { hits: 10, missReasons: { invalidated: 100 } }])(
  "the advice for %j suits a program without declared tables",
  (numbers) => {
    const stores = [{ store: "a", ...usual, ...numbers }]
    const { conclusion } = summarize([{ process: "p", until: 0, stores }])[0]!
    assert.include(conclusion, "tags")
    assert.notMatch(conclusion, /column|table|outbox/i)
  }
)
