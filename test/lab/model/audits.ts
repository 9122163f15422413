/**
 * The source as an audit sees it. It has the rows that the audited value was made of, until the program begins to
 * invalidate that value. So no program forgets an invalidation. The loads of audits are not in the history, and the other
 * judges therefore demand all that they would without them.
 */
import { Effect, type Exit } from "effect"
import type { GhostDB } from "effect-ghostdb"
import * as Auditing from "../../../src/cache/context/Auditing.ts"
import type { Change, History, Value } from "./History.ts"
import { names } from "./judges/Timeline.ts"
import { type ClientPlan, type Program, prefixOf, type Read } from "./Program.ts"
import { type Act, inNamespace, keysOf, type Scene } from "./Scene.ts"
import { Failed, type Load, placeholder, rowOf, type Thing } from "./stores.ts"

type Call = Effect.Effect<ReadonlyArray<Thing>, unknown, GhostDB>

/** Each load of an audit gives another id, as it would another time stamp. These ids are negative. */
export const isOfAudit = (id: number): boolean => id < 0

/**
 * Whether a client runs under `GhostDB.audited`, which checks its shared values. Its stores then have `audit: false`,
 * since a test's audits of hits take real time.
 */
export const checksSharedValues = ({ seed, stores }: Program, { isPerRequest, layers }: ClientPlan): boolean =>
  seed % 3 !== 0 &&
  !isPerRequest &&
  stores.every(({ audit }) => audit === undefined) &&
  layers.some((layer) => typeof layer === "object" && layer.shareValues)

/** Changes the values of a read that no near cache shares, as their caller may. None of them may be frozen. */
export const changeOwn = ({ history }: Scene, name: string, things: ReadonlyArray<Thing>): void => {
  if (!things.every((thing) => Reflect.set(thing, "isSeen", true)))
    history.breaches.push({ rule: "R18, a false alarm", detail: `${name} has got a frozen value` })
}

/** An audit loads a key at most so often. */
const rounds = 3

const changesOf = (history: History, value: Value): ReadonlyArray<Change> => {
  const parts = value.entry.options.inheritTags ? value.reads.flatMap(({ got }) => (got.length === 1 ? got : [])) : []
  return [
    ...history.changes.filter((change) => change.isInSource && value.madeAt < change.began && names(change, value)),
    ...parts.flatMap((part) => changesOf(history, part)).filter(({ tag }) => tag !== undefined)
  ]
}

const current = ({ by, history, moment }: Scene, cached: Thing): Thing => {
  const value = history.values[cached.id]
  const changes = value === undefined ? [] : changesOf(history, value)
  if (value !== undefined && changes.length > 0) history.differences.push({ value, by, at: moment(), changes })
  return rowOf({ ...cached, id: -moment(), padding: changes.length > 0 ? "changed" : cached.padding })
}

/** A read inside the load of an audit. */
const innerRead = (outer: Scene, action: Read): Act =>
  inNamespace(outer, action.namespace, (scene) => {
    const store = scene.stores[action.store]!
    const keys = keysOf(store.wayOf(action), action)
    return Effect.asVoid(Effect.exit(around(scene, action, undefined, (load) => store.read(action, keys, load))))
  })

/** Makes a call whose load is `own`, unless an audit runs it. A call inside an audit has no load of its own. */
export const around = (scene: Scene, action: Read, own: Load | undefined, call: (load: Load) => Call): Call => {
  let result: Exit.Exit<ReadonlyArray<Thing>, unknown> | undefined
  const loaded: Array<number> = []

  const cachesFailures = (keys: ReadonlyArray<number>) =>
    keys.some((key) => scene.entryOf(action.store, key, scene.namespace).options.failure !== undefined)

  const ofAudit: Load = (keys) =>
    Effect.gen(function* () {
      for (const key of keys) {
        const { name, options } = scene.entryOf(action.store, key, scene.namespace)
        scene.say(`  loads ${name} for an audit`)
        loaded.push(key)
        const allowed = options.audit === undefined ? 0 : rounds
        if (own !== undefined && loaded.filter((one) => one === key).length > allowed)
          scene.history.breaches.push({ rule: "R18, a needless load of an audit", detail: `it is of ${name}` })
      }
      if (action.dependsOn !== undefined) yield* scene.code.GhostDB.dependsOn([action.dependsOn])
      for (const inner of action.inner ?? []) if (inner.do !== "transaction") yield* innerRead(scene, inner)
      yield* Effect.sleep(action.takes ?? 1)
      if (result?._tag === "Failure" || action.gives === "failure") {
        const failure = new Failed({ ids: [-scene.moment()] })
        // For a cached value, a failure that the store caches would say that its row was deleted without an invalidation.
        const mayBeValue =
          result?._tag !== "Failure" || keysOf(scene.stores[action.store]!.wayOf(action), action).length > 1
        return yield* mayBeValue && cachesFailures(keys) ? Effect.die(failure) : Effect.fail(failure)
      }
      // A call that has not ended is one inside an audit, and has missed these keys.
      const things = result?.value.filter(({ key }) => keys.includes(key)) ?? keys.map(placeholder)
      return things.map((thing) => current(scene, thing))
    })

  // No public function tells a load that an audit runs it.
  const load: Load = (keys, mayOmit) =>
    Effect.flatMap(Auditing.local.get, (auditing) =>
      (own === undefined || auditing?.load ? ofAudit : own)(keys, mayOmit)
    )
  return Effect.onExit(call(load), (exit) =>
    Effect.sync(() => {
      result = exit
    })
  )
}

/** Records a warning of a client's audits, and the removal that has come before it. */
export const recordAlarm = (history: History, client: number, text: string, at: number): void => {
  const differences = history.differences.filter(({ by, value: { entry } }) => {
    const [, key = ""] = text.split(`the key "${prefixOf(entry.store, entry.options)}`)
    return by.client === client && /\d/.exec(key)?.[0] === `${entry.key}`
  })
  history.alarms.push({ text, at, differences })
  for (const [entry, { at: began, by }] of new Map(differences.map((one) => [one.value.entry, one]))) {
    const removal = { keepsStale: false, isInTransaction: false, after: [], isDone: false }
    history.changes.push({ ...removal, name: "an alarm", entry, by, began, ended: at })
  }
}
