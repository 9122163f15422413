/** The entrance of the local path, and the start of a load, when the channel changes meanwhile. The test plays it. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import type { Flight } from "../../../src/cache/flight/Flight.ts"
import * as PendingRemovals from "../../../src/cache/flight/PendingRemovals.ts"
import type { Use } from "../../../src/cache/load/LocalPath.ts"
import type { Memory } from "../../../src/core/backend/Backend.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as LocalValues from "../../../src/near/local/LocalValues.ts"
import { makeServer } from "../processes.ts"

/** Local values whose client has a channel of its own, as that of Redis has, so that they need the marker. */
const setUp = Effect.gen(function* () {
  const backend = Service.backendOf((yield* (yield* makeServer()).connect()).db)
  const channel = { isLossless: true, answers: Array.of<() => boolean>() }
  const context = { ...backend.context, channel: Effect.never }
  const local = LocalValues.make({
    context,
    now: () => 0,
    isLossless: () => channel.isLossless,
    drop: () => {},
    holdLocal: () => true,
    missed: () => {},
    slotFor: undefined
  })
  // Nothing else is used here.
  const path = local.pathOn({
    accessOf: () => "unconfirmed",
    confirm: () => Effect.sync(() => channel.answers.shift()?.() ?? true)
  } as unknown as Memory)
  const use = { backend, entries: { settings: { readTimeout: 500 } } } as Use<unknown, never>
  return {
    channel,
    local,
    hide: () => PendingRemovals.of(context).add(ReservedKeys.tag("row"), PendingRemovals.withoutRetries()),
    /** Enters the path. The first confirmations give these answers, and later ones succeed. */
    enter: (...answers: Array<() => boolean>) =>
      Effect.withFiber((fiber) => {
        channel.answers = answers
        return path.enter(use, fiber)
      }),
    /** Whether the value of a load that begins now may be kept. */
    keepsLoad: () => path.watch(use, new Set(), {} as Flight).isUnwritten([ReservedKeys.tag("row")])
  }
})

type Scene = Effect.Success<typeof setUp>

describe("a read without a confirmation", () => {
  const reset =
    ({ channel, local }: Scene, isLossless: boolean) =>
    () => {
      channel.isLossless = isLossless
      local.allWritten()
      return false
    }

  it.effect.each([
    ["takes the shared path at once after a refusal", () => () => false, false],
    ["asks again after a flush, so that its value is not loaded twice", (scene: Scene) => reset(scene, true), true],
    ["takes the shared path at once if a server goes unheard since", (scene: Scene) => reset(scene, false), false]
  ] as const)("%s", ([, answer, hasEntered]) =>
    Effect.gen(function* () {
      const scene = yield* setUp
      expect(yield* scene.enter(answer(scene))).toBe(hasEntered)
    })
  )

  it.effect("of the marker takes the shared path", () =>
    Effect.gen(function* () {
      const { enter } = yield* setUp
      expect(yield* enter(...[true, false].map((answer) => () => answer))).toBe(false)
    })
  )
})

describe("a load that begins after its read has entered", () => {
  const events: Record<string, readonly [(scene: Scene) => void, isKept: boolean]> = {
    "is kept if nothing has happened": [() => {}, true],
    "is kept after a further try to make the marker": [
      ({ local }) => local.written(ReservedKeys.localMarker, true),
      true
    ],
    "is not kept if the marker has gone": [({ local }) => local.written(ReservedKeys.localMarker), false],
    "is not kept if its tag is hidden": [({ hide }) => hide(), false],
    "is not kept if a server goes unheard": [({ channel }) => Object.assign(channel, { isLossless: false }), false]
  }

  for (const [title, [meanwhile, isKept]] of Object.entries(events)) {
    it.effect(title, () =>
      Effect.gen(function* () {
        const scene = yield* setUp
        expect(yield* scene.enter()).toBe(true)
        meanwhile(scene)
        expect(scene.keepsLoad()).toBe(isKept)
      })
    )
  }
})
