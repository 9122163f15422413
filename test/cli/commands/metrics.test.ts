import { readFileSync } from "node:fs"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Schedule } from "effect"
import { SnitchMetrics, WatchdogMetrics } from "effect-ghostdb"
import { exposition, storeExposition } from "../../../src/cli/commands/prometheus.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import * as RawServer from "../../support/RawServer.ts"
import { cliFor, cluster, expectEnd, live } from "../scene.ts"

const snitch = new SnitchMetrics({
  ...zeros(SnitchMetrics.fields),
  Timestamp: "2026-01-01T00:00:00Z",
  HeapAlloc: 5,
  PauseTotalNs: 2e9
})
const watchdog = new WatchdogMetrics({
  ...zeros(WatchdogMetrics.fields),
  Timestamp: "2026-01-01T00:00:00Z",
  GetRequests: 7
})

function zeros<F extends object>(fields: F): { readonly [K in keyof F]: never } {
  return Object.fromEntries(Object.keys(fields).map((name) => [name, 0])) as never
}

/** The rules of `promtool check metrics` for names and types. */
const lint = (text: string) => {
  const families = new Map<string, { readonly type: string; readonly help: string }>()
  let help = ""
  for (const line of text.split("\n")) {
    const [, kind, name = "", rest = ""] = /^# (HELP|TYPE) ([a-zA-Z_:][\w:]*) (.+)$/.exec(line) ?? []
    if (kind === "HELP") help = rest
    else if (kind === "TYPE") {
      assert.isFalse(families.has(name), `${name} once`)
      families.set(name, { type: rest, help })
      assert.strictEqual(rest === "counter", name.endsWith("_total"), `${name}: counters end in _total`)
      assert.notMatch(
        name,
        /_(ms|millis|nanos|kib|mib|count|sum|bucket|info)(_|$)|[A-Z]|gauge|counter/,
        "base units, no suffix of other types"
      )
    } else {
      const [, sample = "", value = ""] =
        /^([\w:]+)\{(?:(?:node|store|process|outcome|reason)="(?:[^"\\\n]|\\["\\n])*",?)+\} (\S+)$/.exec(line) ?? []
      assert.isTrue(families.has(sample), line)
      assert.isFalse(Number.isNaN(Number(value)), line)
    }
  }
  for (const [name, { help }] of families) assert.notStrictEqual(help, "", name)
  return families
}

describe("metrics --prometheus", () => {
  it("is valid Prometheus text, with base units and the type of each metric", () => {
    const text = exposition([
      { node: '10.0.0.1"\\', rows: { snitch: [snitch], watchdog: [watchdog], entries: 3 } },
      { node: "10.0.0.2", rows: undefined }
    ])
    const families = lint(text)
    assert.include(text, 'ghostdb_up{node="10.0.0.1\\"\\\\"} 1\nghostdb_up{node="10.0.0.2"} 0\n')
    assert.include(text, 'ghostdb_gc_pause_seconds_total{node="10.0.0.1\\"\\\\"} 2\n'.trimEnd())
    assert.include(text, "ghostdb_row_timestamp_seconds{node=")
    assert.strictEqual(families.get("ghostdb_requests_total")?.type, "counter")
  })

  it("leaves out what published servers do not record", () => {
    const unrecorded = ["add_requests", "stored", "removed", "flushed"].map((name) => `ghostdb_${name}_total`)
    const names = (row: WatchdogMetrics) => [
      ...lint(exposition([{ node: "a", rows: { snitch: [], watchdog: [row], entries: 3 } }])).keys()
    ]
    for (const name of unrecorded) assert.notInclude(names(watchdog), name)
    assert.includeMembers(names(new WatchdogMetrics({ ...watchdog, TotalRequests: 7 })), unrecorded)
  })

  it("has every metric that the packaged dashboard queries", () => {
    const dashboard = readFileSync(new URL("../../../src/cli/reports/grafana-dashboard.json", import.meta.url), "utf8")
    const nodes = exposition([{ node: "a", rows: { snitch: [snitch], watchdog: [watchdog], entries: 3 } }])
    const store = {
      store: 'a"\n',
      hits: 1,
      misses: 1,
      loads: 1,
      loadMillis: 1,
      savedMillis: 1,
      reloads: 1,
      unchanged: 1,
      audited: 0,
      outdated: 0,
      getHits: 1,
      getMisses: 0,
      failedAudits: 0,
      missReasons: { absent: 1 },
      notStored: { failed: 1 }
    }
    const families = lint(`${nodes}\n${storeExposition([{ process: "p", until: 0, stores: [store] }])}`)
    // The command prints nothing of `PgCache`, and each counter of a store with `_total`.
    const used = new Set(dashboard.match(/ghostdb_(?:client_\w+_total|(?!client_|pgcache_)\w+)/g))
    assert.includeMembers(
      [...used],
      ["miss_reasons", "not_stored", "failed_audits"].map((name) => `ghostdb_client_store_${name}_total`)
    )
    for (const name of used) assert.isTrue(families.has(name), name)

    // A reason that has not occurred has its series, so that `rate` sees its first count.
    const text = storeExposition([{ process: "p", until: 0, stores: [store] }])
    assert.match(text, /_miss_reasons_total\{.*reason="absent"\} 1\n(.*\n)*.*reason="invalidated"\} 0\n/)
    assert.match(text, /_not_stored_total\{.*reason="overtaken"\} 0\n/)
  })

  live("is the command's output; --last prints one line for each node, --node selects nodes", () =>
    Effect.gen(function* () {
      const { addresses, ghostdb } = yield* cluster({ metricsInterval: "100 millis" })
      yield* Effect.repeat(ghostdb(["metrics", "--prometheus"]), {
        until: ({ stdout }) => stdout.split("ghostdb_goroutines{").length === 4,
        schedule: Schedule.spaced("50 millis")
      })
      const { code, stdout } = yield* ghostdb(["metrics", "--prometheus"])
      assert.strictEqual(code, 0)
      lint(stdout.trimEnd())
      const last = yield* ghostdb(["metrics", "--last", "--node", `${addresses[0]},${addresses[2]}`])
      const lines = last.stdout.trimEnd().split("\n")
      assert.deepStrictEqual(
        lines.map((line) => line.split(" ")[0]),
        ["NODE", addresses[0], addresses[2]]
      )
      assert.match(lines[1] ?? "", / \d+s ago /)
      expectEnd(
        2,
        "",
        "ghostdb: --node 10.9.9.9: it is not among the nodes\n"
      )(yield* ghostdb(["metrics", "--node", "10.9.9.9"]))
    })
  )
})

describe("what a node writes", () => {
  /** A node whose every text and number is as bad as JSON allows. */
  const hostile = (rows: string) =>
    RawServer.listen(({ command }, socket) => {
      const [value, message] = /Metrics/.test(command) ? [rows, "OK"] : ["1", command === "ping" ? "Pong!" : harmful]
      const text = `{"Gobj":{"Key":"","Value":${value},"TTL":-1},"Status":1,"Message":${JSON.stringify(message)},"Error":""}`
      socket.write(HostileServer.http(text))
    })
  const harmful = "\u001b]0;title\u0007\u009b2J\u202eabc\u2066\u200b"
  const interpreted = /[^\P{C}\n]|[\u2028\u2029]/u

  live("reaches the terminal as text, in every form of the output", () =>
    Effect.gen(function* () {
      const row = { Timestamp: harmful, GetRequests: 1, Alloc: 1, LastGC: 1e300, HeapAlloc: -1 }
      const { address } = yield* hostile(JSON.stringify([row, { ...row, GetRequests: 5 }]).replace("1e+300", "1e999"))
      const { ghostdb } = cliFor(address)
      const full = yield* ghostdb(["metrics"])
      assert.include(full.stdout, "\\u001b]0;title\\u0007\\u009b2J\\u202eabc\\u2066\\u200b")
      for (const args of [[], ["--last"], ["--json"], ["--prometheus"]]) {
        const { code, stderr, stdout } = yield* ghostdb(["metrics", ...args])
        assert.deepStrictEqual([args, code, stderr], [args, 0, ""])
        assert.notMatch(stdout, interpreted)
      }
      for (const command of [["top", "--once"], ["leader"], ["size"], ["get", "k"], ["ping"], ["flush", "--yes"]]) {
        const { stderr, stdout } = yield* ghostdb(command)
        assert.notMatch(stdout + stderr, interpreted, command.join(" "))
      }
    })
  )

  it("infinite is written as Prometheus reads it", () => {
    const rows = { snitch: [new SnitchMetrics({ ...snitch, Sys: Number.POSITIVE_INFINITY })], watchdog: [], entries: 0 }
    assert.include(exposition([{ node: "a", rows }]), 'ghostdb_sys_bytes{node="a"} +Inf\n')
  })

  live("in more rows than a server keeps is refused", () =>
    Effect.gen(function* () {
      const { address } = yield* hostile(`[${"{},".repeat(100_000)}{}]`)
      const { code, stderr } = yield* cliFor(address).ghostdb(["metrics"])
      assert.strictEqual(code, 3)
      assert.match(stderr, /^ghostdb: none of 1 nodes answers: \S+ \(.*more than 100000 rows of metrics.*\)\n$/)
    })
  )
})
