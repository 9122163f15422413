/** The fingerprints of two tables with two tags each, while two cache servers restart from snapshots in turn. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as PendingRemovals from "../../../../src/cache/flight/PendingRemovals.ts"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../../src/core/backend/Service.ts"
import { SnapshotRestarts } from "../../../../src/core/backend/SnapshotRestarts.ts"
import * as Reconciler from "../../../../src/outbox/check/fingerprints/Reconciler.ts"
import * as Health from "../../../../src/outbox/check/Health.ts"
import { recorder } from "../../../support/recorder.ts"
import { until } from "../../../support/until.ts"

const tables = ["users", "teams"]
const tagsOf = (table: string) => [`all ${table}`, `some ${table}`]
const tags = tables.flatMap(tagsOf)

const stateOf = (table: string, value = "unchanged"): Reconciler.TableState => ({
  tags: tagsOf(table).map(ReservedKeys.tag),
  fingerprints: [{ key: ReservedKeys.ofOutbox(table), value }],
  isReliable: true
})

const store = GhostDB.store("entry", Schema.Number, { ttl: "1 hour", tags: (_, tag) => [tag] })
const fill = Effect.forEach(tags, (tag) => store.put(tag, 1))
const cached = Effect.filter(tags, (tag) => Effect.map(store.get(tag), Option.isSome))

/** A process with a layer for each list of tables. `afterPuts` has effects that follow its next writes, one each. */
const processWith = Effect.fnUntraced(function* (...layers: ReadonlyArray<ReadonlyArray<string>>) {
  const client = Service.backendOf(yield* (yield* TestCluster).client())
  const restarts = new SnapshotRestarts()
  const afterPuts: Array<Effect.Effect<unknown>> = []
  const backend: typeof client = {
    ...client,
    context: { ...client.context, snapshotRestarts: restarts },
    put: (...parts) => Effect.tap(client.put(...parts), () => afterPuts.shift() ?? Effect.void)
  }
  const health = yield* Health.make([], 200)
  const fingerprints = yield* Effect.forEach(layers, (some) =>
    Reconciler.make({ backend, health, tableStates: some.map((table) => stateOf(table)) })
  )
  for (const { start } of fingerprints) yield* start(Effect.void)
  yield* fill
  const hidden = () => tags.filter((tag) => PendingRemovals.of(backend.context).has(ReservedKeys.tag(tag)))
  return { afterPuts, hidden, restarts, update: fingerprints[0]!.update, settled: until(() => hidden().length === 0) }
})

const inCluster = Effect.provide([TestCluster.layer({ nodes: 1 }), recorder().layer])

it.effect.each([
  ["one layer", [tables]],
  ["two layers", [["users"], ["teams"]]]
] as const)("each restart of each server hides and invalidates all tables of %s", ([, layers]) =>
  Effect.gen(function* () {
    const { hidden, restarts, settled } = yield* processWith(...layers)
    for (const [run, server] of ["a", "b", "a"].entries()) {
      expect(yield* Effect.andThen(fill, cached)).toEqual(tags)
      restarts.add(server, `run ${run}`)
      expect(hidden()).toEqual(tags)
      expect(yield* Effect.andThen(settled, cached)).toEqual([])
    }
  }).pipe(inCluster)
)

it.effect.each(["invalidation", "marks"])(
  "a second restart counts while the first one's write of its %s returns",
  (write) =>
    Effect.gen(function* () {
      const { afterPuts, restarts, settled } = yield* processWith(tables)
      const restore = Effect.orDie(Effect.provideService(fill, GhostDB, yield* GhostDB))
      if (write === "marks") afterPuts.push(Effect.void)
      afterPuts.push(Effect.map(restore, () => restarts.add("b", "second")))
      restarts.add("a", "first")
      yield* until(() => restarts.ids.length === 2)
      expect(yield* Effect.andThen(settled, cached)).toEqual([])
    }).pipe(inCluster)
)

it.effect("a restart that another process has dealt with does not cancel an invalidation that is due", () =>
  Effect.gen(function* () {
    const other = yield* processWith(tables)
    const { afterPuts, restarts, settled, update } = yield* processWith(tables)
    other.restarts.add("a", "first")
    yield* other.settled
    const restore = Effect.orDie(Effect.provideService(fill, GhostDB, yield* GhostDB))
    afterPuts.push(Effect.map(restore, () => restarts.add("a", "first")))
    yield* update([stateOf("users"), stateOf("teams")], "rewound")
    expect(yield* Effect.andThen(settled, cached)).toEqual([])
  }).pipe(inCluster)
)

it.effect.each(tables)("after a restart, a new mark of %s invalidates only that table", (changed) =>
  Effect.gen(function* () {
    const { restarts, settled, update } = yield* processWith(tables)
    restarts.add("a", "first")
    yield* Effect.andThen(settled, fill)
    const states = tables.map((table) => stateOf(table, table === changed ? "new" : "unchanged"))
    yield* update(states, "in place")
    expect(yield* cached).toEqual(tables.filter((table) => table !== changed).flatMap(tagsOf))
  }).pipe(inCluster)
)
