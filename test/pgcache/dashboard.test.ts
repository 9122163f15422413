/** The packaged dashboard finds a program's metrics in the output of Effect's own exporter for Prometheus. */
import { readFileSync } from "node:fs"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Metric } from "effect"
import { PrometheusMetrics } from "effect/observability"
import { isInstalled } from "../support/postgres.ts"
import { inLayer } from "./queries.ts"
import { isolated, names, serverLayer } from "./support.ts"

interface Dashboard {
  readonly templating: { readonly list: ReadonlyArray<{ readonly query: string }> }
  readonly panels: ReadonlyArray<{
    readonly targets?: ReadonlyArray<{ readonly expr: string; readonly legendFormat: string }>
  }>
}

const { panels, templating }: Dashboard = JSON.parse(
  readFileSync(new URL("../../src/cli/reports/grafana-dashboard.json", import.meta.url), "utf8")
)

const allOf = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, found = ""]) => found)

/** The names of a program's metrics. The others are those of the nodes, which `test/cli/commands/metrics.test.ts` checks. */
const ofProgram = /\b(ghostdb_(?:client|pgcache)_\w+)/g

/** For each metric that the exporter prints after a hit: its type, and the names of its labels. */
const exported = Effect.gen(function* () {
  const text = yield* Effect.andThen(Effect.replicateEffect(names().nameOf(1), 2), PrometheusMetrics.format())
  return new Map(
    Array.from(text.matchAll(/^# TYPE (\w+) (\w+)\n(.*)$/gm), ([, name = "", type, sample = ""]) => [
      name,
      { type, labels: allOf(sample, /(\w+)="/g) }
    ])
  )
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the dashboard", (it) => {
    it.effect("has only queries whose metrics, types and labels the exporter prints", () =>
      Effect.gen(function* () {
        const [printed, used] = [yield* inLayer(() => exported), new Set<string>()]
        for (const { expr, legendFormat } of panels.flatMap(({ targets = [] }) => targets)) {
          // Exporters differ in their suffixes, so a query joins a metric's names by `or`.
          const spellings = Map.groupBy(allOf(expr, ofProgram), (name) => name.replace(/(?:_seconds)?_total$/, ""))
          const labels = [
            ...allOf(expr, /by \(([^)]*)\)/g).flatMap((list) => list.split(", ")),
            ...allOf(expr, /(\w+)=~/g),
            // Prometheus adds the label `instance`.
            ...allOf(legendFormat, /\{\{(?!instance)(\w+)/g)
          ]
          for (const [name, all] of spellings) {
            const metric = printed.get(name)
            assert.isDefined(metric, expr)
            assert.includeMembers(all, metric.type === "counter" ? [name, `${name}_total`] : [name], expr)
            assert.strictEqual(new RegExp(`(?:rate|increase)\\(${name}\\b`).test(expr), metric.type === "counter", expr)
            assert.includeMembers(metric.labels, labels, expr)
            used.add(name)
          }
        }
        const ofPgCache = [...printed.keys()].filter((name) => name.startsWith("ghostdb_pgcache_"))
        assert.includeMembers([...used], [...ofPgCache, "ghostdb_pgcache_drops", "ghostdb_client_store_hits"])

        const [, pattern, label = ""] = /__name__=~"(.*)"\}, (\w+)/.exec(templating.list.at(-1)?.query ?? "") ?? []
        const [, listed] = [...printed].find(([name]) => new RegExp(`^${pattern}$`).test(name)) ?? []
        assert.include(listed?.labels ?? [], label, "the list of stores")
      }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()), isolated)
    )
  })
})
