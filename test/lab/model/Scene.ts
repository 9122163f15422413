/** What an action needs to know of its caller. */
import type { Effect } from "effect"
import type { GhostDB } from "effect-ghostdb"
import type * as H from "./History.ts"
import type { Namespace, Read, Step, Write } from "./Program.ts"
import type { Code } from "./Servers.ts"
import type { Store } from "./stores.ts"

/** Who runs an action, and inside of what. */
export interface Scene {
  readonly history: H.History
  readonly moment: () => number
  readonly say: (line: string) => void
  readonly entryOf: (store: number, key: number, namespace: Namespace | undefined) => H.Entry
  readonly code: Code
  readonly stores: ReadonlyArray<Store>
  readonly by: H.Caller
  readonly step: Step
  readonly namespace?: Namespace | undefined
  /** The changes of this fiber so far. */
  readonly changes: Array<H.Change>
  /** When this fiber has entered `NearCache.together`, or has last paused in it. */
  readonly togetherSince?: number | undefined
  /** The changes that wait for the end of the transaction. */
  readonly postponed?: Array<H.Change>
  /** The values that are being loaded. */
  readonly loading?: ReadonlyArray<H.Value>
  /** Whether one of the loads around may store its value, which those in a transaction do not. */
  readonly isNested?: boolean
  /** Whether the innermost such load is one of plain JSON, which holds no tags. */
  readonly dropsTags?: boolean
}

export type Act = Effect.Effect<void, never, GhostDB>

export const keysOf = (way: string, { key, withOther }: Read | Write) =>
  withOther && /Many|rows|Somes/.test(way) ? [key, 1 - key] : [key]

/** Runs an action in a namespace. Without one, it stays where its caller is. */
export const inNamespace = (scene: Scene, namespace: Namespace | undefined, act: (scene: Scene) => Act): Act =>
  namespace === undefined ? act(scene) : scene.code.GhostDB.withNamespace(act({ ...scene, namespace }), namespace)
