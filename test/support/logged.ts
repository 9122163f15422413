import { it } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import { type GhostDB, TestCluster } from "effect-ghostdb"
import { settle } from "./cache.ts"
import { recorder } from "./recorder.ts"
import * as TestClock from "./TestClock.ts"

/** A test on three nodes in memory. `logged` gives the lines of the log that contain a text, with their annotations. */
export const test = (
  title: string,
  body: (
    logged: (text: string) => ReadonlyArray<string>
  ) => Effect.Effect<void, unknown, GhostDB | TestCluster | Scope.Scope>
) =>
  it.effect(title, () => {
    const { layer, lines } = recorder()
    const logged = (part: string) =>
      lines
        .map(({ annotations, text }) => `${text.replaceAll('\\"', '"')} ${Object.values(annotations).join(" ")}`)
        .filter((line) => line.includes(part))
    return body(logged).pipe(Effect.provide(TestCluster.layer()), Effect.provide(layer))
  })

/** Moves the test clock, with time for background work before and after. */
export const pass = (millis: number) => Effect.all([settle, TestClock.adjust(millis), settle])

/** Makes all nodes refuse these commands, without counting as dead. */
export const refuse = (...command: ReadonlyArray<"get" | "put" | "delete" | "flush">) =>
  Effect.flatMap(TestCluster, ({ inject, nodes }) =>
    Effect.forEach(nodes, (node) => inject(node, { reply: "", status: 429 }, { command }))
  )

export const heal = Effect.flatMap(TestCluster, (cluster) => cluster.heal())
