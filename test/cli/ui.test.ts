/** What the server of `ghostdb ui` answers; its page is tested in a browser, by `npm run test:ui`. */
import { appendFileSync } from "node:fs"
import { type RequestOptions, request } from "node:http"
import { afterAll, assert, beforeAll, describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { axisTop, summed, timeLines, timeRange } from "../../src/cli/commands/ui/page/series.ts"
import { summary } from "../../src/cli/commands/ui/page/summary.ts"
import { sickFirst } from "../../src/cli/reports/MonitorSnapshot.ts"
import { summarize } from "../../src/cli/reports/sumReports.ts"
import { takeSnapshot } from "../../src/cli/reports/takeSnapshot.ts"
import * as MonitorState from "../../src/client/operator/MonitorState.ts"
import { WatchdogMetrics } from "../../src/core/model/Metrics.ts"
import { clientOf } from "../support/clients.ts"
import { patient } from "../support/patient.ts"
import { until } from "../support/until.ts"
import { cluster, fileOf, live } from "./scene.ts"
import { database, userOf } from "./sharedQueries.ts"
import { build, start } from "./support.ts"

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
        .nodes.toSorted(sickFirst)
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
  const nodes = { entries: 5, hitRate: 0.98, live: 1, nodes: [{}], placement: "ring", requestsPerSecond: null }
  const line = (...stores: ReadonlyArray<readonly [store: string, hits: number, misses: number]>) => {
    const rest = { loads: 0, loadMillis: 0, savedMillis: 0, reloads: 0, unchanged: 0, audited: 0, outdated: 0 }
    const numbers = stores.map(([store, hits, misses]) => ({ store, hits, misses, ...rest }))
    const summaries = summarize([{ process: "p", until: 0, stores: numbers }])
    return [summary(nodes as never, summaries), ...summaries.map(({ hitRate }) => hitRate)]
  }
  assert.deepStrictEqual(line(["a", 80, 0], ["b", 1, 19], ["c", 0, 0]), [
    "81.0 % of the stores' lookups hit · 1 of 1 live · 5 entries",
    1,
    0.05,
    null
  ])
  assert.deepStrictEqual(line(), ["1 of 1 live · 5 entries · 98.0 % of gets found an entry"])
  assert.strictEqual(summary(nodes as never, undefined), "1 of 1 live · 5 entries")
})
