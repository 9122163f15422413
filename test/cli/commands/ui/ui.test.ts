/** What the server of `ghostdb ui` answers; its page is tested in a browser, by `npm run test:ui`. */

import { appendFileSync } from "node:fs"
import { type RequestOptions, request } from "node:http"
import { afterAll, assert, beforeAll, describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { Gateway, GhostDB, GhostDBTest } from "effect-ghostdb"
import { period } from "../../../../src/cli/commands/ui/page/format.ts"
import { axisTop, summed, timeLines, timeRange } from "../../../../src/cli/commands/ui/page/series.ts"
import { summary } from "../../../../src/cli/commands/ui/page/summary.ts"
import { recentGets } from "../../../../src/cli/commands/ui/recentGets.ts"
import { unhealthyFirst } from "../../../../src/cli/reports/MonitorSnapshot.ts"
import { summarize } from "../../../../src/cli/reports/sumReports.ts"
import { takeSnapshot } from "../../../../src/cli/reports/takeSnapshot.ts"
import * as MonitorState from "../../../../src/client/operator/MonitorState.ts"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import { WatchdogMetrics } from "../../../../src/core/model/Metrics.ts"
import * as Ring from "../../../../src/core/ring/Ring.ts"
import { clientOf } from "../../../support/clients.ts"
import { patient } from "../../../support/patient.ts"
import { until } from "../../../support/until.ts"
import { noCounts } from "../../noCounts.ts"
import { cliFor, cluster, evenFileOf, fileOf, keyOn, live } from "../../scene.ts"
import { database, userOf } from "../../sharedQueries.ts"
import { build, start } from "../../support.ts"

let main = ""
let removeBuild = () => {}

beforeAll(async () => {
  const built = await build()
  main = built.main
  removeBuild = built.remove
})

afterAll(() => {
  removeBuild()
})

/** Starts `ghostdb ui`, and returns how to post to it, and what it says on standard error. */
const ui = (file: string, ...args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const running = yield* start(process.execPath, [main, "ui", "--timeout", "1m", "--nodes", file, ...args])
    yield* until("the address is there", () => running.stdout().endsWith("/\n"))
    const url = running.stdout().trim().replace("//0.0.0.0:", "//127.0.0.1:")
    const post = (path: string, body: unknown) =>
      Effect.promise(async () => {
        const headers = { "content-type": "application/json" }
        const response = await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) })
        // Unchecked: what each test reads of it is compared.
        const document = (await response.json()) as { value: string; error: string; shares: ReadonlyArray<unknown> }
        return { status: response.status, document }
      })
    const end = Effect.suspend(() => {
      running.child.kill("SIGINT")
      return running.ended
    })
    return { url, post, end }
  })

const at = (second: number) => new Date(Date.UTC(2026, 0, 1) + second * 1000)

const row = (second: number, gets: number, misses: number) =>
  new WatchdogMetrics({ Timestamp: at(second).toISOString(), GetRequests: gets, CacheMiss: misses })

/** The first status that the server answers to the head of a request. */
const statusOf = (url: string, options: RequestOptions) =>
  Effect.callback<number | undefined, Error>((resume) => {
    const done = ({ statusCode }: { readonly statusCode?: number | undefined }) => {
      resume(Effect.succeed(statusCode))
      sent.destroy()
    }
    const sent = request(url, { ...options, agent: false }, done).on("information", done)
    sent.on("error", (error) => resume(Effect.fail(error))).flushHeaders()
  })

describe("a request of the page", () => {
  live("may have a whole URL as its target, whose host then counts", () =>
    Effect.gen(function* () {
      const { url } = yield* ui((yield* cluster({ nodes: 1 })).file)
      assert.strictEqual(yield* statusOf(url, { path: url }), 200)
      assert.strictEqual(yield* statusOf(url, { path: url.replace("127.0.0.1", "other.invalid") }), 421)
    })
  )

  live("is refused before its body if it asks to send too much", () =>
    Effect.gen(function* () {
      const { url } = yield* ui((yield* cluster({ nodes: 1 })).file)
      const asking = (length: number) =>
        statusOf(`${url}put`, { method: "POST", headers: { expect: "100-continue", "content-length": length } })
      assert.deepStrictEqual([yield* asking(2), yield* asking(5_000_000)], [100, 413])
    })
  )

  live("goes by the replicas of the nodes file", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 3 })
      appendFileSync(file, "\n# ghostdb: replicas=40\n")
      const { post } = yield* ui(file, "--write")
      assert.deepStrictEqual(yield* post("ring", {}), yield* post("ring", { replicas: "40" }))
      for (const key of "abcdefghij") {
        yield* post("put", { key, value: "1", ttl: "" })
        assert.strictEqual((yield* post("lookup", { key })).document.value, "1")
      }
    })
  )

  live("keeps the blanks around a key, and refuses an empty key", () =>
    Effect.gen(function* () {
      const { file, ghostdb } = yield* cluster({ nodes: 1 })
      const { post } = yield* ui(file, "--write")
      yield* ghostdb(["put", "a", "1"])
      const deleted: unknown = yield* post("delete", { key: " a" })
      assert.deepStrictEqual(deleted, { status: 200, document: { result: "NOT_FOUND" } })
      const put: unknown = yield* post("put", { key: "a ", value: "2", ttl: "5m" })
      assert.deepStrictEqual(put, { status: 200, document: { result: "STORED" } })
      assert.strictEqual((yield* ghostdb(["get", "a"])).stdout, "1\n")
      assert.strictEqual((yield* ghostdb(["get", "a "])).stdout, "2\n")
      for (const path of ["put", "delete", "lookup"]) {
        const answer: unknown = yield* post(path, { key: "", value: "1", ttl: "" })
        assert.deepStrictEqual(answer, { status: 422, document: { error: "a key is needed" } })
      }
    })
  )

  live("shows the entry that a query of PgCache has shared", () =>
    Effect.gen(function* () {
      const { file, servers } = yield* cluster()
      const { share } = yield* Effect.acquireRelease(Effect.promise(database), ({ close }) => Effect.promise(close))
      yield* share(clientOf(servers, patient), userOf(7))
      const { post } = yield* ui(file)
      expect((yield* post("lookup", { key: "user:7" })).document).toMatchObject({
        found: true,
        isEnvelope: true,
        entries: [{ state: "unconfirmed", lines: expect.arrayContaining([["rows", '"users/id=7", "teams"']]) }]
      })
      expect((yield* post("lookup", { key: "user:8" })).document).toMatchObject({ found: false })
    })
  )

  live("changes nothing without --write", () =>
    Effect.gen(function* () {
      const { post } = yield* ui((yield* cluster({ nodes: 1 })).file)
      for (const path of ["put", "delete", "flush", "expire", "clear"]) {
        const answer: unknown = yield* post(path, { key: "k", value: "1", tag: "t", store: "s" })
        assert.deepStrictEqual(answer, { status: 422, document: { error: "writing needs ghostdb ui --write" } })
      }
    })
  )

  live("shows characters that would be interpreted or are invisible", () =>
    Effect.gen(function* () {
      const { file, ghostdb } = yield* cluster({ nodes: 1 })
      yield* ghostdb(["put", "k", '"a\u202eb\u200bc\u009b"'])
      const { document } = yield* (yield* ui(file)).post("lookup", { key: "k" })
      assert.strictEqual(document.value, '"a\\u202eb\\u200bc\\u009b"')
    })
  )

  live("cannot ask for a ring that stops the server", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 1 })
      const { post } = yield* ui(file)
      const many = Array.from({ length: 100_000 }, (_, i) => `10.${i >> 16}.${(i >> 8) & 255}.${i & 255}`).join(",")
      const few = many.slice(0, many.indexOf(",", 200))
      for (const wanted of [{ add: many }, { add: few, replicas: "65536" }]) {
        const { document, status } = yield* post("ring", wanted)
        assert.strictEqual(status, 422)
        assert.match(document.error, /^too many to try: \d+ nodes with \d+ replicas each$/)
      }
      const { document, status } = yield* post("ring", { add: "10.0.0.1,10.0.0.2", replicas: "160" })
      assert.deepStrictEqual([status, document.shares.length], [200, 3])
    })
  )

  live("may come from other machines if the host is open, which is a warning", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 1 })
      const stderr = (...args: ReadonlyArray<string>) =>
        Effect.map(
          Effect.flatMap(ui(file, ...args), ({ end }) => end),
          ({ stderr }) => stderr
        )
      assert.match(yield* stderr("--host", "0.0.0.0"), /^warning: other machines can reach .* may view all data\n/)
      assert.match(yield* stderr("--host", "0.0.0.0", "--write"), /may view and change all data\n/)
      assert.notInclude(yield* stderr(), "warning")
    })
  )
})

describe("with a node down", () => {
  const saying = (members: Readonly<Record<string, unknown>>) => ({
    status: 200,
    document: expect.objectContaining(members)
  })
  const text = (pattern: RegExp) => expect.stringMatching(pattern)

  /** Three nodes, of which the first has ended after its key was put. */
  const outage = Effect.fnUntraced(function* (options?: Parameters<typeof cluster>[0]) {
    const { addresses, servers } = yield* cluster(options)
    const [owner] = servers
    const file = evenFileOf(addresses)
    const key = keyOn(addresses, owner!.address)
    const { ghostdb } = cliFor(file)
    yield* ghostdb(["put", key, '"old"'])
    yield* owner!.stop
    const { post } = yield* ui(file, "--write")
    return { ghostdb, key, owner: owner!, post }
  })

  for (const keep of [true, false]) {
    for (const by of ["page", "command"]) {
      live(`one flush of the ${by} ends its entries and no later put, if it returns ${keep ? "full" : "empty"}`, () =>
        Effect.gen(function* () {
          const { ghostdb, key, owner, post } = yield* outage()
          if (by === "page") {
            const note = text(new RegExp(`^${owner.address} is down .* drops its entries before it serves again`))
            expect(yield* post("flush", {})).toEqual(saying({ result: "ERR_FLUSH", note }))
          } else assert.strictEqual((yield* ghostdb(["flush", "--yes"])).stdout, "ERR_FLUSH\n")
          yield* owner.start({ keep })
          assert.strictEqual((yield* ghostdb(["get", key])).code, 1)
          yield* ghostdb(["put", key, '"later"'])
          // This brings the page's own client back to the node.
          yield* post("delete", { key: `${key}:other` })
          assert.strictEqual((yield* ghostdb(["get", key])).stdout, '"later"\n')
        })
      )
    }
  }

  live("nothing is promised for a Go server, which returns with its old value", () =>
    Effect.gen(function* () {
      const { ghostdb, key, owner, post } = yield* outage({ emulateQuirks: true })
      expect(yield* post("put", { key, value: "2" })).toEqual(saying({ note: text(/may return with an old value/) }))
      expect(yield* post("delete", { key })).toEqual(saying({ note: text(/may return with its own value/) }))
      expect(yield* post("flush", {})).toEqual(saying({ note: text(/may return with its entries/) }))
      yield* owner.start({ keep: true })
      expect(yield* post("lookup", { key })).toEqual(saying({ value: '"old"', notes: [] }))
      assert.strictEqual((yield* ghostdb(["get", key])).stdout, '"old"\n')
    })
  )

  live("the other members of a raft cluster have its keys", () =>
    Effect.gen(function* () {
      const { key, post } = yield* outage({ dialect: "raft" })
      const where = text(/Every member of its raft cluster holds every key/)
      expect(yield* post("lookup", { key })).toEqual(saying({ value: '"old"', where, notes: [] }))
      expect(yield* post("delete", { key })).toEqual({ status: 200, document: { result: "REMOVED" } })
    })
  )

  live("another gateway has its keys", () =>
    Effect.gen(function* () {
      const { address } = yield* Gateway.make({ port: 0 })
      const { addresses, servers } = yield* cluster({ nodes: 1 })
      yield* servers[0]!.stop
      const nodes = [...addresses, address]
      const key = keyOn(nodes, addresses[0]!)
      yield* GhostDB.put(key, 1)
      const { post } = yield* ui(evenFileOf(nodes))
      expect(yield* post("lookup", { key })).toEqual(saying({ value: "1", notes: [text(/serves the same data$/)] }))
    }).pipe(Effect.provide(GhostDBTest))
  )

  live("an entry that has lost its tag's version names the node that had it", () =>
    Effect.gen(function* () {
      const { addresses, servers } = yield* cluster({ nodes: 2 })
      const key = keyOn(addresses, addresses[0]!)
      const ring = Ring.make(addresses, { replicas: 40 })
      const tags = Array.from({ length: 200 }, (_, at) => `tag:${at}`)
        .filter((tag) => Ring.owner(ring, ReservedKeys.tag(tag)) === addresses[1])
        .slice(0, 1)
      const store = GhostDB.store("key", Schema.Number, { ttl: "1h", tags, readTimeout: "1m" })
      const client = clientOf(servers, { ...patient, replicas: 40 })
      yield* Effect.provide(store.getOrElse(key.slice("key:".length), Effect.succeed(1)), client)
      yield* servers[1]!.stop
      const { post } = yield* ui(evenFileOf(addresses))
      const notes = [text(new RegExp(`^${addresses[1]} is down .* the version of a tag`))]
      expect(yield* post("lookup", { key })).toEqual(
        saying({ entries: [expect.objectContaining({ state: "ended" })], notes })
      )
    })
  )
})

describe("the recent gets", () => {
  const stateOf = (rows: Readonly<Record<string, ReadonlyArray<WatchdogMetrics>>>) =>
    Object.entries(rows).reduce(
      (state, [node, watchdog]) => MonitorState.rowsRead(state, node, { snitch: [], watchdog }, 0),
      MonitorState.make(Object.keys(rows), 0)
    )
  const none = () => []

  it("are those of the last minute, or of the last interval if that is longer", () => {
    const a = [row(0, 1000, 1000), row(60, 2000, 2000), row(90, 2100, 2025), row(120, 2100, 2025)]
    const nodes = [{ node: "a", hits: 75, misses: 25 }]
    assert.deepStrictEqual(recentGets(stateOf({ a }), none), { nodes, period: 60_000, until: +at(120) })
    const seldom = stateOf({ a: [row(0, 10, 10), row(300, 110, 35)] })
    assert.deepStrictEqual(recentGets(seldom, none), { nodes, period: 300_000, until: +at(300) })
  })

  it("count from the start of a young or restarted node, and leave out a dead one", () => {
    const state = stateOf({ young: [row(100, 4, 1)], restarted: [row(0, 50, 0), row(30, 60, 0), row(60, 3, 3)] })
    assert.deepStrictEqual(recentGets(state, none)?.nodes, [
      { node: "young", hits: 3, misses: 1 },
      { node: "restarted", hits: 10, misses: 3 }
    ])
    const dead = MonitorState.unanswered(state, "restarted", { reason: "Refused", detail: "" }, 0)
    assert.deepStrictEqual(recentGets(dead, none), {
      nodes: [{ node: "young", hits: 3, misses: 1 }],
      period: null,
      until: +at(100)
    })
    assert.isNull(recentGets(stateOf({ silent: [] }), none))
  })

  it("lack the page's own reads of that period, and no others", () => {
    const state = stateOf({ a: [row(0, 0, 0), row(60, 10, 10), row(120, 20, 14)] })
    const own = [59, 61, 120.5, 121].flatMap((second) => [true, false].map((isHit) => ({ at: +at(second), isHit })))
    assert.deepStrictEqual(recentGets(state, () => own)?.nodes, [{ node: "a", hits: 4, misses: 2 }])
  })

  it("have a named period, with its end if that is long ago", () => {
    const named = (millis: number | null, now: number) => period({ nodes: [], period: millis, until: 0 }, now)
    const end = new Date(0).toLocaleTimeString()
    assert.deepStrictEqual(
      [named(60_000, 2000), named(300_000, 200_000), named(null, 2000), named(null, 200_000)],
      [
        "in the last 60 seconds",
        `in the 5 minutes until ${end}`,
        "since the nodes' start",
        `from the nodes' start until ${end}`
      ]
    )
  })
})

live("--port is the port of the nodes, and ui says that the page's port is set by --listen", () =>
  Effect.gen(function* () {
    const [host = "", port = ""] = (yield* cluster({ nodes: 1 })).addresses.join().split(":")
    const { end, post } = yield* ui(fileOf(host), "--port", port)
    assert.strictEqual((yield* post("lookup", { key: "k" })).status, 200)
    assert.include((yield* end).stderr, `To serve the page on port ${port}, use --listen ${port}`)
    const withBoth = yield* ui(fileOf(host), "--port", port, "--listen", "0")
    assert.notInclude((yield* withBoth.end).stderr, "--port")
  })
)

it("the vertical axis of a chart ends at a round number, at or above the highest value", () => {
  assert.deepStrictEqual([0.3, 2, 31, 100, 144, 801].map(axisTop), [0.4, 2, 40, 100, 200, 1000])
})

describe("a snapshot", () => {
  const nodes = ["a", "b", "c"]
  const ping = (state: MonitorState.MonitorState, millis: { readonly [node: string]: number }, second: number) =>
    nodes.reduce(
      (state, node) => MonitorState.answered(state, node, { dialect: "v2", millis: millis[node] ?? 0.3 }, +at(second)),
      state
    )
  const begun = Array.from({ length: 120 }, (_, second) => second).reduce(
    (state, second) => ping(state, {}, second),
    MonitorState.make(nodes, +at(0))
  )

  it("shows a node as slow after three slow answers, not after one", () => {
    const status = (state: MonitorState.MonitorState) => takeSnapshot(state, +at(130)).nodes.map(({ status }) => status)
    const once = ping(begun, { b: 80 }, 121)
    assert.deepStrictEqual(status(once), ["live", "live", "live"])
    const thrice = ping(ping(once, { b: 80 }, 122), { b: 80 }, 123)
    assert.deepStrictEqual(status(thrice), ["live", "slow", "live"])
    const dead = MonitorState.unanswered(thrice, "c", { reason: "Refused", detail: "" }, +at(124))
    assert.deepStrictEqual(
      takeSnapshot(dead, +at(130))
        .nodes.toSorted(unhealthyFirst)
        .map(({ node }) => node),
      ["c", "b", "a"]
    )
  })

  const counting = nodes.reduce(
    (state, node) =>
      MonitorState.rowsRead(
        state,
        node,
        { snitch: [], watchdog: [row(100, 0, 0), row(110, 100, 20), row(120, 300, 60)] },
        +at(120)
      ),
    begun
  )

  it("counts the requests of live nodes only", () => {
    const { hitsPerSecond, missesPerSecond } = takeSnapshot(counting, +at(121))
    assert.deepStrictEqual([hitsPerSecond, missesPerSecond], [48, 12])
    const dead = MonitorState.unanswered(counting, "a", { reason: "Refused", detail: "" }, +at(121))
    const after = takeSnapshot(dead, +at(122))
    assert.deepStrictEqual([after.hitsPerSecond, after.missesPerSecond], [32, 8])
    assert.deepInclude(after.nodes[0], { requestsPerSecond: null, hitRate: null, heapBytes: null })
  })

  it("has a time axis that ends at the newest row of metrics, however old that is", () => {
    const rangeOf = (state: MonitorState.MonitorState) =>
      timeRange(takeSnapshot(state, +at(400)).nodes, ({ hits }) => hits, +at(400))
    assert.deepStrictEqual(rangeOf(counting), [+at(110), +at(120)])
    assert.isUndefined(rangeOf(begun))
  })

  it("puts all nodes on one time axis, where a dead node's line ends early", () => {
    const later = MonitorState.rowsRead(
      MonitorState.unanswered(counting, "a", { reason: "Refused", detail: "" }, +at(121)),
      "b",
      { snitch: [], watchdog: [row(110, 0, 0), row(120, 100, 0), row(130, 200, 0)] },
      +at(130)
    )
    const two = takeSnapshot(later, +at(130)).nodes.slice(0, 2)
    assert.deepStrictEqual(
      timeLines(two, ({ hits }) => hits),
      [
        [[0, 16]],
        [
          [0, 10],
          [1, 10]
        ]
      ]
    )
    const sums = summed(two, ({ hits }) => hits)
    assert.deepStrictEqual(
      [sums[0], sums.at(-1)],
      [
        [0, 26],
        [1, 10]
      ]
    )
    assert.isTrue(Option.isSome(Option.fromNullishOr(sums[30]?.[1])))
  })
})

it("the page leads with the hit rate of the stores, and gives that of the nodes only if no store reports", () => {
  const gets = { nodes: [{ node: "a", hits: 98, misses: 2 }], period: 60_000, until: 0 }
  const nodes = { entries: 5, gets, time: 0, live: 1, nodes: [{}], placement: "ring", requestsPerSecond: null }
  const line = (...stores: ReadonlyArray<readonly [store: string, hits: number, misses: number]>) => {
    const numbers = stores.map(([store, hits, misses]) => ({ ...noCounts, store, hits, misses }))
    const summaries = summarize([{ process: "p", until: 0, stores: numbers }])
    return [summary(nodes as never, summaries), ...summaries.map(({ hitRate }) => hitRate)]
  }
  assert.deepStrictEqual(line(["a", 80, 0], ["b", 1, 19], ["c", 0, 0]), [
    "81.0 % of the stores' lookups hit · 1 of 1 live · 5 entries",
    1,
    0.05,
    null
  ])
  assert.deepStrictEqual(line(), [
    "1 of 1 live · 5 entries · 98.0 % of 100 gets found an entry in the last 60 seconds, reads of tags included"
  ])
  assert.strictEqual(summary(nodes as never, undefined), "1 of 1 live · 5 entries")
})
