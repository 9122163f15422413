import { assert, it } from "@effect/vitest"
import { Context, Metric } from "effect"
import { Series } from "../../../src/core/runtime/Registry.ts"

it("a series counts in its registry with its attributes, and comes back after its removal", () => {
  const [all, counter] = [new Map(), Metric.counter("hits", { attributes: { store: "a" } })]
  const registry = Context.add(Context.make(Metric.MetricRegistry, all), Metric.CurrentMetricAttributes, { zone: "b" })
  const [one, other] = [new Series(counter, registry), new Series(counter, registry)]
  const seen = () => Metric.snapshotUnsafe(registry).map(({ attributes, state }) => [attributes, Object(state).count])
  assert.isEmpty(seen())
  for (const series of [one, other, one]) series.add(2)
  assert.deepStrictEqual(seen(), [[{ store: "a", zone: "b" }, 6]])
  all.clear()
  one.add(1)
  other.add(1)
  assert.deepStrictEqual(seen(), [[{ store: "a", zone: "b" }, 2]])
})
