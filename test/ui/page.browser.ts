import { rmSync, writeFileSync } from "node:fs"
import { createServer, get } from "node:http"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Effect, Layer, References, Schema, type Scope } from "effect"
import { Client, GhostDB, NodeServer, SocketTransport, Stats } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { Browser, BrowserContextOptions, Page } from "playwright-core"
import * as StatsReports from "../../src/cache/stats/StatsReports.ts"
import type { NodesState, StreamStart } from "../../src/cli/commands/ui/wire.ts"
import { causes, sixStores, traffic } from "../cli/causes.ts"
import { fileOf, folder } from "../cli/scene.ts"
import { build } from "../cli/support.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import { clientOf } from "../support/clients.ts"
import * as RawServer from "../support/RawServer.ts"
import { launch, openIn, operatorOf, run, startUi } from "./support.ts"

let browser: Browser
let main = ""
let removeBuild = () => {}

beforeAll(async () => {
  const built = await build()
  main = built.main
  removeBuild = built.remove
  browser = await launch()
})

afterAll(async () => {
  await browser.close()
  removeBuild()
  rmSync(folder, { recursive: true })
})

const live = (name: string, test: () => Effect.Effect<unknown, unknown, Scope.Scope>) => it.live(name, test, 120_000)

/** Starts `ghostdb ui` with a timeout of a minute, because a busy machine would otherwise make live nodes look dead. */
const ui = (nodes: ReadonlyArray<string>, ...args: ReadonlyArray<string>) =>
  startUi(main, nodes, "--timeout", "1m", ...args)

const open = (url: string, options?: BrowserContextOptions) => openIn(browser, url, options)

const rowOf = (page: Page, node: string) => page.locator("#nodes tbody tr", { hasText: node })

/** Reports the client's stores, and waits for the first report: a page that finds none asks again after 30 seconds. */
const report = Effect.andThen(
  Layer.build(Stats.layer({ interval: "1s" })),
  Effect.repeat(Effect.delay(Effect.flatMap(GhostDB, StatsReports.read), 50), {
    until: (reports) => reports.length > 0
  })
)

/** Asserts that no cell of the tables is cut off, at widths on both sides of each change of the layout. */
const assertNothingIsCutOff = Effect.fnUntraced(function* (page: Page) {
  const cutOff = `[...document.querySelectorAll("#stores td, #stores th, #nodes td, #nodes th")]
    .filter((cell) => cell.offsetWidth > 0)
    .filter((cell) => cell.scrollWidth > cell.clientWidth + 1 ||
      cell.getBoundingClientRect().right > Math.min(innerWidth, cell.closest("section").getBoundingClientRect().right))
    .map((cell) => cell.textContent)`
  for (const width of [360, 641, 760, 1000, 1159, 1160, 1280, 1920]) {
    yield* run(() => page.setViewportSize({ width, height: 900 }))
    assert.deepStrictEqual(yield* run(() => page.evaluate(cutOff)), [], `at ${width} pixels`)
  }
})

/**
 * Asserts that nothing moves while the page shows six more snapshots, each of which redraws the nodes' round trips.
 * The table of nodes is left out, because a node that is slow for a moment moves to its top. A shift is recorded when
 * it is drawn, so both ends of the watch wait for a frame.
 */
const assertUpdatesMoveNothing = Effect.fnUntraced(function* (page: Page) {
  const watch = `(async () => {
    const nodes = document.getElementById("nodes")
    const drawn = () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))
    await drawn()
    const shifts = []
    const observer = new PerformanceObserver((list) => shifts.push(...list.getEntries()))
    observer.observe({ type: "layout-shift" })
    await new Promise((resolve) => {
      let updates = 0
      new MutationObserver(() => ++updates === 6 && resolve()).observe(nodes, { subtree: true, attributeFilter: ["d"] })
    })
    await drawn()
    return [...shifts, ...observer.takeRecords()]
      .flatMap(({ sources }) => sources)
      .filter(({ node }) => !nodes.contains(node))
      .map(({ node }) => node?.cloneNode().outerHTML ?? node?.textContent ?? "an element that is gone")
  })()`
  const moved = yield* run(() => page.evaluate<ReadonlyArray<string>>(watch))
  assert.isEmpty(moved, `these have moved: ${[...new Set(moved)].join(" ")}`)
})

/** A process that has reloaded a value 20 times, and then hit it 40 times. It reports until the end. */
const lookUp = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<string>,
  name: string,
  value: (round: number) => number
) {
  const client = Client.layer({ nodes, attemptTimeout: "1m", deadline: "1m" }).pipe(
    Layer.provide(SocketTransport.layer)
  )
  const context = yield* Layer.build(client)
  const store = GhostDB.forSchema(Schema.Number, { prefix: "", name, expiry: "exact", ttl: "1h" })
  const key = crypto.randomUUID()
  yield* Effect.gen(function* () {
    for (let round = 0; round <= 60; round++) {
      yield* store.getOrElse(key, Effect.delay(Effect.succeed(value(round)), 5), round < 20 ? { ttl: "1ms" } : {})
      if (round < 20) yield* Effect.sleep(3)
    }
  }).pipe(Effect.provide(context))
  yield* Effect.provide(Layer.build(Stats.layer({ interval: "300ms" })), context)
})

describe("the page", () => {
  live("a store shows what its audits have found", () =>
    Effect.gen(function* () {
      const { address } = yield* NodeServer.make({ port: 0 })
      const client = Client.layer({ nodes: [address], attemptTimeout: "1m", deadline: "1m" })
      const context = yield* Layer.build(Layer.provide(client, SocketTransport.layer))
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", name: "user" })
      const reads = Effect.forEach([1, 1, 2], (row) => store.getOrElse("1", Effect.succeed(row)))
      yield* Effect.provide(Effect.exit(GhostDB.auditAll(reads)), context)
      yield* Effect.provide(report, context)
      const { page } = yield* open((yield* ui([address])).url)
      yield* run(() => page.getByText("An invalidation is missing").waitFor())
      const cells = yield* run(() => page.locator("#stores-rows .numbers td").allTextContents())
      assert.deepStrictEqual(cells.slice(-4), ["2", "1", "0", "1"])
    })
  )

  live("each store has a bar of its reasons, and no number is cut off at any width", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 2 })
      const context = yield* Layer.build(clientOf(servers, { attemptTimeout: "1m", deadline: "1m" }))
      const stores = { ...sixStores, [`<img src=x>${"long".repeat(30)}`]: causes.none }
      yield* traffic(stores, 30).pipe(
        Effect.provideService(References.MinimumLogLevel, "None"),
        Effect.provide(context)
      )
      yield* Effect.provide(report, context)
      const { page, problems } = yield* open((yield* ui(servers.map(({ address }) => address))).url)
      const reasons = page.locator("#stores-rows .reasons")
      yield* run(() => reasons.nth(6).waitFor())
      assert.deepStrictEqual(yield* run(() => reasons.locator("li").allTextContents()), [
        ...["hit 96.7 %", "absent 3.3 %"],
        ...["absent 100.0 %", "failed 100.0 %"],
        ...["invalidated 96.7 %", "absent 3.3 %"],
        ...["transaction 100.0 %", "bypassed 100.0 %"],
        "absent 100.0 %",
        ...["absent 100.0 %", "unfit 100.0 %"],
        ...["expired 96.7 %", "absent 3.3 %"]
      ])
      assert.deepStrictEqual(yield* run(() => reasons.locator(".unchanged").allTextContents()), [
        "Unchanged after an invalidation: 29 of 30 loads"
      ])
      const [hits, misses] = yield* run(() =>
        page.evaluate<ReadonlyArray<number>>(`[...document.querySelector(".parts").children].map((i) => i.offsetWidth)`)
      )
      assert.isAbove(hits ?? 0, 15 * (misses ?? Number.NaN))
      assert.strictEqual(yield* run(() => page.locator("img").count()), 0)
      yield* assertNothingIsCutOff(page)
      assert.deepStrictEqual(problems, [])
    })
  )

  live("a node shows its memory limit and its evictions", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 1, keyspaceSize: 10, maxMemory: 64 * 2 ** 20 })
      const entries = Array.from({ length: 17 }, (_, i) => [`${i}`, i] as const)
      yield* Effect.provide(GhostDB.putMany(entries), clientOf(servers, { attemptTimeout: "1m", deadline: "1m" }))
      const { page } = yield* open((yield* ui([servers[0]!.address])).url)
      yield* run(() =>
        page
          .locator("#nodes")
          .getByText(/^of 64(\.0)? MiB$/)
          .waitFor()
      )
      assert.strictEqual(yield* run(() => page.locator("#nodes td").nth(8).textContent()), "7")
    })
  )

  live("the figures of a large node that has run for long are not cut off", () =>
    Effect.gen(function* () {
      const { address } = yield* NodeServer.make({ port: 0 })
      const { page } = yield* open((yield* ui([address])).url)
      const snapshot = yield* run(() =>
        page.evaluate<NodesState>(`new Promise((resolve) =>
          new EventSource("events").addEventListener("snapshot", ({ data }) => resolve(JSON.parse(data))))`)
      )
      const started: StreamStart = { source: address, hasNodes: true, writes: false }
      for (const [entries, shown] of [
        [99_999, "99,999"],
        [888_888, "889K"],
        [88_888_888, "88.9M"]
      ] as const) {
        const node = { ...snapshot.nodes[0], entries, since: snapshot.time - 3_599_000, lastMillis: 88.8 }
        const gets = { nodes: [{ node: address, hits: 1, misses: 0 }], period: 60_000, until: snapshot.time }
        const body = Object.entries({ started, snapshot: { ...snapshot, gets, nodes: [node] } })
          .map(([event, data]) => `retry: 100\nevent: ${event}\ndata: ${JSON.stringify(data)}\n\n`)
          .join("")
        const memory = { bytes: 2 ** 29, maxBytes: 1023 * 2 ** 20, maxEntries: entries, evictions: 100 * entries }
        yield* run(async () => {
          await page.route("**/events", (route) => route.fulfill({ contentType: "text/event-stream", body }))
          await page.route("**/memory", (route) => route.fulfill({ json: [[address, memory]] }))
          await page.reload()
          await page.locator("#nodes td:nth-child(7) small:not(:empty)").waitFor()
        })
        yield* assertNothingIsCutOff(page)
        assert.strictEqual(yield* run(() => page.locator("#nodes td").nth(6).textContent()), `${shown}of ${shown}`)
      }
    })
  )

  live("stores are summed over processes, with what to conclude; without any, it says how to get them", () =>
    Effect.gen(function* () {
      const nodes = (yield* NodeServer.cluster({ nodes: 2 })).map(({ address }) => address)
      const { page, problems } = yield* open((yield* ui(nodes)).url, { viewport: { width: 390, height: 800 } })
      yield* run(() => page.getByText("add Stats.layer()").waitFor())
      yield* Effect.replicateEffect(
        lookUp(nodes, "<img src=x>", () => 1),
        2
      )
      const reloaded = run(async () => {
        await page.reload()
        await page.locator("#stores-note:not(:empty)").waitFor()
        return page.locator("#stores-rows .numbers td").allTextContents()
      })
      const [name, ...numbers] = yield* Effect.repeat(reloaded, { until: (cells) => cells.at(-1) === "2" })
      assert.strictEqual(name, "<img src=x>")
      yield* run(() => page.locator(".conclusion", { hasText: "a longer TTL would do" }).waitFor())
      assert.match(numbers.join(), /^65\.6 %,80,42,42,\d[^,]*s,\d[^,]*s,40,100\.0 %,0,–,0,2$/)
      yield* run(() => page.getByText(/^65\.6 % of the stores' lookups hit · 2 of 2 live/).waitFor())
      assert.strictEqual(yield* run(() => page.locator("h2").first().textContent()), "Stores")
      assert.isTrue(yield* run(() => page.evaluate("document.documentElement.scrollWidth <= innerWidth")))
      assert.deepStrictEqual(problems, [])
    })
  )

  live("points at a starved node, and not once more replicas have evened the ring out", () =>
    Effect.gen(function* () {
      const nodes = (yield* NodeServer.cluster({ nodes: 1 })).map(({ address }) => address)
      const { page } = yield* open((yield* ui(nodes)).url)
      const whatIf = run(() => page.getByRole("button", { name: "What if" }).click())
      yield* run(() => page.getByLabel("Remove nodes").fill(nodes.join()))
      yield* run(() => page.getByLabel("Add nodes").fill("10.0.0.1,10.0.0.2,10.0.0.3"))
      yield* whatIf
      yield* run(() => page.getByText(/^10\.0\.0\.3 is starved: .* replicas: 500/).waitFor())
      assert.strictEqual(yield* run(() => page.locator("#shares tr.slow").count()), 1)
      yield* run(() => page.getByLabel("Replicas").fill("40"))
      yield* whatIf
      yield* run(() => page.locator("#starved").waitFor({ state: "hidden" }))
    })
  )

  live("each chart says what its number is, and has labelled axes", () =>
    Effect.gen(function* () {
      const nodes = (yield* NodeServer.cluster({ nodes: 1, metricsInterval: "1 second" })).map(({ address }) => address)
      yield* Effect.provide(
        GhostDB.putMany(Array.from({ length: 31 }, (_, i) => [`${i}`, i] as const)),
        Layer.provide(Client.layer({ nodes, attemptTimeout: "1m", deadline: "1m" }), SocketTransport.layer)
      )
      const { page, problems } = yield* open((yield* ui(nodes)).url)
      const entries = page.locator("figure", { hasText: "Entries" })
      yield* run(() => entries.getByText("31 in the cluster").waitFor())
      assert.deepStrictEqual(yield* run(() => entries.locator(".y-axis span").allTextContents()), ["40", "20", "0"])
      for (const hasText of ["Requests", "Hits", "Heap", "Round trip"]) {
        const times = page.locator("figure", { hasText }).locator(".x-axis span", { hasText: /\d:\d\d:\d\d/ })
        yield* run(() => times.nth(1).waitFor())
      }
      assert.deepStrictEqual(problems, [])
    })
  )

  live("the ring says which replicas it assumes and where the number is from, also after the nodes file changes", () =>
    Effect.gen(function* () {
      const lines = (yield* NodeServer.cluster({ nodes: 2 })).map(({ address }) => `${address}\n`).join("")
      const file = fileOf(lines)
      const { page } = yield* open((yield* ui([file])).url)
      yield* run(() => page.getByText("assumes replicas: 1, the default").waitFor())
      writeFileSync(file, `${lines}# ghostdb: replicas=40\n`)
      yield* run(() => page.getByText("assumes replicas: 40, from the nodes file").waitFor())
      const { page: other } = yield* open((yield* ui([file], "--replicas", "7")).url)
      yield* run(() => other.getByText("assumes replicas: 7, from --replicas").waitFor())
      yield* run(() => other.getByRole("cell", { name: "7 (assumed)" }).waitFor())
    })
  )

  live("a node dies and is seen, then revives; the events say so", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 3, metricsInterval: "500 millis" })
      const { url } = yield* ui(servers.map(({ address }) => address))
      const { page, problems } = yield* open(url)
      yield* run(() => page.getByText("3 of 3 live").waitFor())
      const [first] = servers
      yield* first!.stop
      const row = rowOf(page, first!.address)
      yield* run(() => row.getByText("dead").waitFor())
      yield* run(() => row.getByText("connection refused").waitFor())
      assert.match(yield* run(() => page.title()), /^1 dead/)
      yield* first!.start()
      yield* run(() => row.getByText("live", { exact: true }).waitFor())
      const events = yield* run(() => page.locator("#events").textContent())
      assert.match(events ?? "", /live[\s\S]*dead/)
      assert.deepStrictEqual(problems, [])
    })
  )

  live("a frozen node among 50 is seen as dead, and the others are live", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 49 })
      const frozen = yield* RawServer.listen(() => undefined)
      const { url } = yield* startUi(main, [...servers.map(({ address }) => address), frozen.address])
      const { page } = yield* open(url)
      yield* run(() => page.getByText("49 of 50 live").waitFor())
      yield* run(() => rowOf(page, frozen.address).getByText("does not answer in time").waitFor())
    })
  )

  live("a key is looked up; a value of markup is text; writing needs --write, and flush asks", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 2 })
      const nodes = servers.map(({ address }) => address)
      const reader = yield* ui(nodes)
      const { page: reading } = yield* open(reader.url)
      assert.isFalse(yield* run(() => reading.locator("#write").isVisible()))
      const { url } = yield* ui(nodes, "--write")
      const { page, problems } = yield* open(url)
      yield* run(() => page.getByRole("textbox", { name: "Key", exact: true }).fill("k"))
      yield* run(() => page.getByLabel("Value as JSON").fill('"<img src=x onerror=document.title=1>"'))
      yield* run(() => page.getByLabel(/TTL/).fill("300"))
      yield* run(() => page.getByRole("button", { name: "Put" }).click())
      yield* run(() => page.locator("#answer").getByText("STORED").waitFor())
      // With the keyboard only.
      yield* run(() => page.getByRole("textbox", { name: "Key", exact: true }).press("Enter"))
      yield* run(() => page.locator("#answer pre").waitFor())
      assert.strictEqual(
        yield* run(() => page.locator("#answer pre").textContent()),
        '"<img src=x onerror=document.title=1>"'
      )
      assert.match(
        (yield* run(() => page.locator("#answer p").textContent())) ?? "",
        /^"k": Found on 127.*, its owner\. If that is down, 127/
      )
      assert.strictEqual(yield* run(() => page.locator("img").count()), 0)
      assert.strictEqual(yield* run(() => page.title()), "GhostDB")
      yield* run(() => page.getByRole("button", { name: "Flush all nodes" }).click())
      yield* run(() => page.getByRole("button", { name: "Cancel" }).click())
      assert.strictEqual(
        (yield* Effect.forEach(servers, ({ node }) => node.size)).reduce((a, b) => a + b),
        1
      )
      yield* run(() => page.getByRole("button", { name: "Flush all nodes" }).click())
      yield* run(() => page.getByRole("button", { name: "Do it" }).click())
      yield* run(() => page.locator("#answer").getByText("FLUSHED").waitFor())
      assert.strictEqual(
        (yield* Effect.forEach(servers, ({ node }) => node.size)).reduce((a, b) => a + b),
        0
      )
      assert.deepStrictEqual(problems, [])
    })
  )

  live("the key is the one that was typed, and one is needed", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 1 })
      const { url } = yield* ui([servers[0]!.address], "--write")
      const { page } = yield* open(url)
      const answer = page.locator("#answer")
      const key = page.getByRole("textbox", { name: "Key", exact: true })
      yield* run(() => page.getByLabel("Value as JSON").fill("1"))
      yield* run(() => page.getByRole("button", { name: "Put" }).click())
      yield* run(() => answer.getByText("a key is needed").waitFor())
      yield* run(() => key.fill("a"))
      yield* run(() => page.getByRole("button", { name: "Put" }).click())
      yield* run(() => answer.getByText('"a": STORED').waitFor())
      yield* run(() => key.fill(" a"))
      yield* run(() => page.getByRole("button", { name: "Delete" }).click())
      yield* run(() => answer.getByText('" a": NOT_FOUND').waitFor())
      assert.strictEqual(yield* servers[0]!.node.size, 1)
    })
  )

  live("dead nodes come first, and each node has its own line, by colour and by dashes", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 30, metricsInterval: "500 millis" })
      const addresses = servers.map(({ address }) => address)
      const { url } = yield* ui(addresses)
      const { page } = yield* open(url)
      yield* servers[20]!.stop
      yield* run(() => page.locator("#nodes tbody tr:first-child", { hasText: addresses[20] ?? "" }).waitFor())
      yield* run(() => page.locator("#charts figure:first-child path[d^=M]").nth(28).waitFor({ state: "attached" }))
      const looks = yield* run(() =>
        page.evaluate<ReadonlyArray<string>>(
          `[...document.querySelectorAll("#charts figure:first-child path")].map((path) => {
            const { stroke, strokeDasharray } = getComputedStyle(path)
            return stroke + strokeDasharray
          })`
        )
      )
      assert.deepStrictEqual([looks.length, new Set(looks).size], [30, 30])
      yield* run(() => page.locator("#legend li").nth(3).hover())
      assert.strictEqual(yield* run(() => page.locator("#charts figure:first-child path:not(.faded)").count()), 1)
    })
  )

  live("what-if of the ring, 390 pixels wide without a sideways scroll, dark and light; updates move nothing", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 5, metricsInterval: "200 millis" })
      const [stopped] = servers
      const nodes = servers.map(({ address }) => address)
      const { url } = yield* ui(nodes)
      for (const [name, colorScheme] of [
        ["light", "light"],
        ["dark", "dark"]
      ] as const) {
        const { page, problems } = yield* open(url, { colorScheme })
        yield* run(() => page.locator("#shares tr").nth(5).waitFor())
        // The note on the stores and the text under a node's state take room, so they must be final before the watch.
        yield* run(() => page.getByText("add Stats.layer()").waitFor())
        yield* run(() => page.locator("#nodes").getByText("protocol v2").nth(4).waitFor())
        if (name === "dark") {
          yield* stopped!.stop
          // A request that is under way at the stop fails first, with a longer text.
          yield* run(() => rowOf(page, stopped!.address).getByText("connection refused").waitFor())
        }
        yield* run(() => page.getByLabel("Add nodes").fill("10.0.0.9"))
        yield* run(() => page.getByRole("button", { name: "What if" }).click())
        yield* run(() => page.getByText(/of the keys move/).waitFor())
        assert.include(yield* run(() => page.locator("#shares").textContent()), "10.0.0.9")
        const back = yield* run(() => page.evaluate("getComputedStyle(document.body).backgroundColor"))
        assert.strictEqual(back, name === "dark" ? "rgb(20, 24, 27)" : "rgb(252, 252, 250)")
        yield* assertUpdatesMoveNothing(page)
        assert.deepStrictEqual(problems, [])
      }
      const { page: phone } = yield* open(url, { viewport: { width: 390, height: 800 } })
      yield* run(() => phone.locator("#shares tr").nth(5).waitFor())
      const [content, window] = yield* run(() =>
        phone.evaluate<ReadonlyArray<number>>("[document.documentElement.scrollWidth, innerWidth]")
      )
      assert.isAtMost(content ?? 0, window ?? 0)
    })
  )
})

describe("who may read and write", () => {
  live("requests from another origin, with another Host header, or without the token are refused", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 1 })
      const { running, url } = yield* ui([servers[0]!.address], "--write")
      const other = createServer((_, response) => response.setHeader("content-type", "text/html").end("<p>other"))
      const port = yield* Effect.acquireRelease(
        Effect.callback<number>((resume) => {
          other.listen(0, "127.0.0.1", () => {
            const address = other.address()
            resume(Effect.succeed(typeof address === "object" && address !== null ? address.port : 0))
          })
        }),
        () => Effect.sync(() => other.close().closeAllConnections())
      )
      const context = yield* Effect.acquireRelease(
        run(() => browser.newContext()),
        (context) => run(() => context.close())
      )
      const page = yield* run(() => context.newPage())
      yield* run(() => page.goto(`http://127.0.0.1:${port}/`))
      const tries = `(async () => {
        const result = []
        for (const [path, init] of [
          ["lookup", { method: "POST", headers: { "content-type": "application/json" }, body: '{"key":"k"}' }],
          ["put", { method: "POST", mode: "no-cors", body: '{"key":"k","value":"1","ttl":"-1"}' }],
          ["events", {}],
          ["", {}]
        ]) {
          try {
            const response = await fetch(${JSON.stringify(url)} + path, init)
            result.push(response.type === "opaque" ? "opaque" : response.status)
          } catch {
            result.push("refused")
          }
        }
        return result
      })()`
      const results = yield* run(() => page.evaluate<ReadonlyArray<string | number>>(tries))
      for (const result of results) assert.include(["refused", "opaque"], result)
      assert.strictEqual(yield* servers[0]!.node.size, 0)

      const status = (address: string, init: RequestInit = {}) =>
        run(() => fetch(address, init).then(({ status }) => status))
      const origin = new URL(url).origin
      assert.strictEqual(yield* status(`${origin}/`), 404)
      assert.strictEqual(yield* status(`${origin}/wrong-token-of-the-same-le/`), 404)
      const asJson = {
        method: "POST",
        body: '{"key":"k","value":"1"}',
        headers: { "content-type": "application/json" }
      }
      assert.strictEqual(
        yield* status(`${url}put`, { ...asJson, headers: { ...asJson.headers, origin: "http://evil.example" } }),
        403
      )
      // `fetch` does not let its caller set the header `Host`.
      const rebound = yield* Effect.callback<number | undefined>((resume) => {
        get(url, { headers: { host: "evil.example" } }, (reply) => resume(Effect.succeed(reply.resume().statusCode)))
      })
      assert.strictEqual(rebound, 421)
      assert.strictEqual(yield* servers[0]!.node.size, 0)

      running.child.kill("SIGINT")
      assert.strictEqual((yield* running.ended).code, 0)
    })
  )
})

const onNodes = Effect.map(NodeServer.cluster({ nodes: 2 }), (servers) => ({
  addresses: servers.map(({ address }) => address),
  args: [],
  client: clientOf(servers, { attemptTimeout: "1m", deadline: "1m" })
}))

const onRedis = Effect.map(Effect.flatMap(Servers.freePort, Servers.start), (server) => ({
  server,
  addresses: [Servers.urlOf(server)],
  args: ["--prefix", "shop:"],
  client: Redis.layer({ url: Servers.urlOf(server), prefix: "shop:", attemptTimeout: "1m", deadline: "1m" })
}))

for (const [name, servers, isSkipped] of [
  ["nodes", onNodes, false],
  ["Redis", onRedis, !isInstalled]
] as const) {
  describe.skipIf(isSkipped)(`a store's entry on ${name}`, () => {
    live("is shown as its store sees it, and is ended by its tag or its store; all names stay text", () =>
      Effect.gen(function* () {
        const { addresses, args, client } = yield* servers
        const [tag, tenant] = ["<img src=x onerror=document.title=1>\u202e", "<img src=y>"]
        const options = { ttl: "1h", tags: [tag], clearable: true, namespace: "required", readTimeout: "1m" } as const
        const quotes = GhostDB.store("quote", Schema.Number, options)
        const read = (value: number, namespace = tenant) =>
          quotes.getOrElse("AMZN", Effect.succeed(value)).pipe(GhostDB.withNamespace(namespace), Effect.provide(client))
        yield* Effect.all([read(1), read(1, "other")])
        const { page, problems } = yield* open((yield* ui(addresses, ...args, "--write")).url)
        const { fill, press } = operatorOf(page)
        yield* fill("Key", "quote:AMZN")
        assert.match(yield* press("Look up"), /^"quote:AMZN": Not found on /)
        yield* fill("Namespace, if any", tenant)
        assert.match(
          yield* press("Look up"),
          /^"quote:AMZN" in the namespace "<img src=y>": Found on .* value 1 state fresh age .* time left (59m|1h).* tags "<img src=x .*>\\u202e" As it is stored$/
        )
        yield* fill("Tag", "typo")
        assert.match(
          yield* press("Expire", "Do it"),
          /NOT_FOUND no valid entry had the tag "typo" in the namespace "<img/
        )
        yield* fill("Tag", tag)
        assert.match(yield* press("Expire", "Do it"), /: EXPIRED$/)
        assert.match(yield* press("Look up"), /: A miss for its store.* state ended.* ended by the tag "<img/)
        assert.deepStrictEqual([yield* read(2), yield* read(2, "other")], [2, 1])
        yield* fill("Clearable store", "quote")
        assert.strictEqual(yield* press("Clear", "Do it"), '"quote" in the namespace "<img src=y>": CLEARED')
        assert.deepStrictEqual([yield* read(3), yield* read(3, "other")], [3, 1])
        assert.strictEqual(yield* press("Delete"), '"quote:AMZN" in the namespace "<img src=y>": REMOVED')
        assert.deepStrictEqual([yield* read(4), yield* read(4, "other")], [4, 1])
        assert.deepStrictEqual([yield* run(() => page.locator("img").count()), problems], [0, []])
      })
    )
  })
}

describe.skipIf(!isInstalled)("on Redis", () => {
  live("the page leaves out what only nodes have, and says when the server stops answering", () =>
    Effect.gen(function* () {
      const { addresses, args, server } = yield* onRedis
      const { page, problems } = yield* open((yield* ui(addresses, ...args)).url)
      // A page that polled before its stream has named the servers would wait 30 seconds, as it does on idle nodes.
      const requests: Array<string> = []
      page.on("framenavigated", () => page.on("request", (request) => requests.push(request.url().split("/").at(-1)!)))
      yield* run(() => page.reload())
      yield* run(() => page.getByText("Redis answers").waitFor())
      assert.strictEqual(
        requests.find((name) => name === "events" || name === "stores"),
        "events"
      )
      assert.deepStrictEqual(yield* run(() => page.locator("h2:visible").allTextContents()), ["Stores", "Entries"])
      yield* run(() => page.locator("#stores-note").getByText('under the prefix "shop:"').waitFor())
      assert.isFalse(yield* run(() => page.locator("#writes").isVisible()))
      server.child.kill("SIGKILL")
      yield* run(() => page.getByText("Redis does not answer").waitFor())
      assert.deepStrictEqual(problems, [])
    })
  )
})
