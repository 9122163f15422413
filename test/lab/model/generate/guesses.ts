/** Lets the loads of a program declare the tags that its stores would name, so that clients guess them. */
import { type Action, effective, listedTag, type Program, type Read, type Step, tagOfKey } from "../Program.ts"
import type { Draw } from "./draws.ts"

const isRead = (action: Action): action is Read => "key" in action && "takes" in action

/** The tag that a load declares for a key. A guess is right while a store keeps to one of these. */
const habits = [tagOfKey, tagOfKey, () => listedTag, (key: number) => tagOfKey(1 - key)]

export const withGuesses = ({ chance, pick }: Draw, program: Program): Program => {
  const [changesAt, strays] = [pick([Infinity, Infinity, pick(program.steps).at]), pick([0, 0, 0.3])]
  const plans = program.stores.map((store) => {
    const first = store.tags === "list" ? () => listedTag : tagOfKey
    return effective(store).expiry === undefined ? undefined : { first, later: pick(habits) }
  })

  const declaring = (action: Action, at: number): Action => {
    if ("actions" in action) return { ...action, actions: action.actions.map((one) => declaring(one, at)) }
    if (!isRead(action)) return action
    // An action keeps its kind.
    const inner = action.inner && { inner: action.inner.map((one) => declaring(one, at) as Read) }
    const plan = plans[action.store]
    const habit = plan && (chance(strays) ? pick(habits) : at < changesAt ? plan.first : plan.later)
    return { ...(habit && { dependsOn: habit(action.key) }), ...action, ...inner }
  }

  // Before the program proper, each client learns from one entry of each store, which it then removes.
  const lessons = program.clients.map((_, client): Step => {
    const key = pick([0, 1])
    const actions = plans.flatMap(
      (plan, store): ReadonlyArray<Action> =>
        plan === undefined
          ? []
          : [
              { do: "getOrElse", store, key, dependsOn: plan.first(key) },
              { do: "delete", store, key }
            ]
    )
    return { at: 20 + 50 * client, client, actions }
  })
  return {
    ...program,
    stores: program.stores.map(({ tags, ...store }) => store),
    steps: [
      ...lessons.filter(({ actions }) => actions.length > 0),
      ...program.steps.map((step) => ({ ...step, actions: step.actions.map((one) => declaring(one, step.at)) }))
    ]
  }
}
