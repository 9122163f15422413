/** Moves the steps of a program into namespaces. Most go into the same one, so that its races stay races. */
import type { Action, Program, Read, Step } from "../Program.ts"
import type { Draw } from "./draws.ts"

const isLoading = (action: Action): action is Read => "key" in action && "takes" in action

/** Two programs in three get no namespaces, and then none of their stores demands one. */
export const withNamespaces = ({ chance, pick }: Draw, program: Program): Program => {
  if (chance(2 / 3)) return { ...program, stores: program.stores.map(({ namespace, ...store }) => store) }
  const [mirrors, reports] = [pick([0.1, 0.5, 1]), pick([0, 0, 0, 1])]

  /** The load reads its parts in the other namespace. */
  const asReport = (action: Action): Action =>
    isLoading(action) && action.inner !== undefined && chance(reports)
      ? { ...action, inner: action.inner.map((inner) => (isLoading(inner) ? { ...inner, namespace: "y" } : inner)) }
      : action

  const steps = program.steps.flatMap((given): ReadonlyArray<Step> => {
    const outside = { ...given, actions: given.actions.map(asReport) }
    const [own, other] = [
      { ...outside, namespace: "x" },
      { ...outside, namespace: "y" }
    ] as const
    if (!given.actions.some(isLoading)) return [pick([own, own, own, other, outside])]
    if (!chance(mirrors)) return [own]
    // Others make the same call, at once or a moment later.
    return chance(0.4)
      ? [{ ...outside, namespace: "all", callers: Math.max(given.callers ?? 1, pick([2, 3])) }]
      : [own, { ...pick([other, other, outside]), at: given.at + pick([0, 8]) }]
  })
  const leaving = (step: Step): Step =>
    step.namespace === undefined && chance(0.5) ? { ...step, leavesNamespace: true } : step
  return { ...program, steps: steps.map(leaving) }
}

const lostWays = ["getOrElse", "get", "getOrElseMany", "resolver"] as const

/** Beside and after each load outside any namespace, a caller who has lost its own reads the same key. */
export const withLostNamespaces = (program: Program): Program => {
  const lost = program.steps.flatMap(({ actions: [first], at, client, namespace }, index): ReadonlyArray<Step> => {
    if (namespace !== undefined || first === undefined || !isLoading(first)) return []
    const { key, store } = first
    const actions = [{ do: "lose namespace", way: lostWays[index % lostWays.length]!, store, key }] as const
    return [-1, 1, 400].map((after) => ({ at: Math.max(0, at + after), client, actions }))
  })
  return { ...program, steps: [...program.steps, ...lost].toSorted((one, other) => one.at - other.at) }
}
