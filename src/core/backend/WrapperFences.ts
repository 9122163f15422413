/**
 * The fences of a **wrapper**, a service that a user has written around clients. A fence is a token by which a server
 * refuses a loaded value if its key was written since. A wrapper may send one key to several **places**, each a client
 * and a key, so its fence combines one from each place.
 */
import * as Effect from "effect/Effect"
import type * as Fence from "../model/Fence.ts"
import type { Backend, Options, Origin } from "./Backend.ts"

export type Place = Origin["places"][number]

/** Its `text` is that of the first place's fence. */
export interface CombinedFence extends Fence.Fence {
  readonly places?: ReadonlyArray<Place & { readonly fence: Fence.Fence | undefined }>
}

export const combine = (
  places: ReadonlyArray<Place>,
  fences: ReadonlyArray<Fence.Fence | undefined>
): CombinedFence => ({
  text: fences[0]?.text ?? "",
  places: places.map((place, at) => ({ ...place, fence: fences[at] }))
})

export const fencesAt = (
  origin: Origin | undefined,
  isExact: boolean,
  options: Options | undefined
): Effect.Effect<CombinedFence> => {
  const places = origin?.places ?? []
  const asked = Effect.forEach(places, ({ backend, key }) => backend.fences([{ key }], isExact, options))
  return Effect.map(asked, (fences) => combine(places, fences.flat()))
}

export const holdsEverywhere = ({ places }: CombinedFence, options: Options | undefined): Effect.Effect<boolean> => {
  if (places === undefined) return Effect.succeed(false)
  const answers = Effect.forEach(places, ({ backend, fence, key }) =>
    backend.holds(fence ? [{ key, fence }] : [], options)
  )
  return Effect.map(answers, (all) => all.flat().every((holds) => holds))
}

export const releaseAt = (places: NonNullable<CombinedFence["places"]>): Effect.Effect<void> =>
  Effect.forEach(
    places,
    ({ backend, fence, key }) => (fence === undefined ? Effect.void : backend.release([{ key, fence }])),
    { discard: true }
  )

/**
 * The back ends and keys at which a fence was taken. If the wrapper is served over the network, as a gateway, only a
 * fence's text goes to the remote client, so a fence that comes back has no `places`. It is then released under the
 * same key on `spreads`, the client from which the wrapper was made, as in `{ ...db, get }`.
 */
export const fencedPlacesOf = (
  { fence, key }: { readonly key: string; readonly fence: CombinedFence },
  spreads: Backend | undefined
) => fence.places ?? (spreads === undefined ? [] : [{ backend: spreads, key, fence }])
