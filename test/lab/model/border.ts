/**
 * R17: a tenant's removal is a defect if it leaves a written entry outside any namespace, and tenants put none. So is a
 * removal outside that leaves a tenant's written entry.
 */
import { Effect } from "effect"
import type { Action, Program, Write } from "./Program.ts"
import type { Scene } from "./Scene.ts"

const puts = (actions: ReadonlyArray<Action>, store: number): boolean =>
  actions.some((action) =>
    "actions" in action
      ? puts(action.actions, store)
      : /^(put|add)/.test(action.do) && "store" in action && action.store === store
  )

const isPut = ({ steps }: Program, store: number, side: "inside" | "outside"): boolean =>
  steps.some(
    ({ actions, namespace }) =>
      (namespace === "all" || (namespace === undefined) === (side === "outside")) && puts(actions, store)
  )

export const mayBeRefused = ({ entryOf, history, namespace }: Scene, action: Write): boolean => {
  const { expiry, namespace: rule, transactional } = entryOf(action.store, action.key, namespace).options
  if (rule !== undefined || /^(put|add)/.test(action.do)) return false
  const { program } = history
  if (namespace === undefined) {
    if (program.steps.every((step) => step.namespace === undefined)) return false
    const hasWritten = transactional === undefined ? isPut(program, action.store, "inside") : !transactional
    return hasWritten || program.clients.some(({ isReleased }) => isReleased)
  }
  if (transactional === true) return false
  return expiry === undefined || isPut(history.program, action.store, "outside")
}

const isRefusalDue = (scene: Scene, action: Write): boolean => {
  const { changes, program } = scene.history
  const other = scene.entryOf(action.store, action.key, scene.namespace === undefined ? "y" : undefined)
  const last = changes.findLast(({ entry, tag }) => entry === other || (entry ?? tag) === undefined)
  return (
    action.meetsWritten === true &&
    mayBeRefused(scene, action) &&
    last?.value?.isAbandoned === false &&
    (other.options.ttl?.millis ?? 0) > 60_000 &&
    program.server.kind !== "off" &&
    program.troubles.length === 0 &&
    !program.clients.some(({ isReleased }) => isReleased) &&
    (scene.namespace === undefined || !isPut(program, action.store, "inside"))
  )
}

/** Runs a write. The refusal follows the removal of the tenant's own entries, so the call counts as done. */
export const unlessMisplaced = <E, R>(
  scene: Scene,
  action: Write,
  write: Effect.Effect<ReadonlyArray<unknown>, E, R>
): Effect.Effect<ReadonlyArray<unknown>, E, R> =>
  write.pipe(
    Effect.tap(() =>
      Effect.sync(() => {
        if (isRefusalDue(scene, action))
          scene.history.breaches.push({
            rule: "R17, a removal that leaves a written value",
            detail: "it was no defect"
          })
      })
    ),
    Effect.catchDefect((defect) =>
      mayBeRefused(scene, action) && /may be an only copy/.test(String(defect))
        ? Effect.succeed([])
        : Effect.die(defect)
    )
  )
