/** The entries of a batch share one record of their inner keys, on every server. */
import { expect } from "@effect/vitest"
import { Array as Arr, Effect, Option, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"

type Program = Effect.Effect<unknown, unknown, GhostDB>

const options = { ttl: "1 hour", staleFor: "1 hour" } as const
export const names = GhostDB.store("name", Schema.String, options)
export const cards = GhostDB.store("card", Schema.String, options)
export const pages = GhostDB.store("page", Schema.String, options)

/** A batch of cards that are made of a batch of names, with the number of cards that it has loaded. */
export const nested = (size: number, store = cards) => {
  const keys = Arr.makeBy(size, String)
  const state = { row: "Ann", loaded: 0 }
  const rows = (keys: ReadonlyArray<string>) => Effect.sync(() => new Map(keys.map((key) => [key, state.row])))
  const load = (keys: ReadonlyArray<string>) => {
    state.loaded += keys.length
    return names.getOrElseMany(keys, rows)
  }
  return { keys, load, state, read: store.getOrElseMany(keys, load) }
}

export const nestedBatchesContract = (
  test: (name: string, body: (reader: GhostDBService, writer: GhostDBService) => Program) => void
): void => {
  test("a nested batch hits, and each way to read it sees a write of an inner key", (_, writer) =>
    Effect.gen(function* () {
      const { read, state } = nested(20)
      const page = pages.getOrElse(
        "all",
        Effect.map(read, (all) => all.get("7") ?? "")
      )
      for (const row of ["Bea", "Cy"]) {
        // The page is made of a load in the first round, and of hits in the second.
        yield* page
        const { loaded } = state
        yield* read
        expect([state.loaded, Option.isSome(yield* pages.get("all"))]).toEqual([loaded, true])
        yield* inProcess(writer)(names.put("7", row))
        expect([yield* cards.get("7"), yield* pages.get("all")]).toEqual([Option.none(), Option.none()])
        expect((yield* read).get("7")).toBe(row)
      }
    }))

  test("keepStale on an inner key makes a nested batch stale", (_, writer) =>
    Effect.gen(function* () {
      yield* nested(20).read
      yield* inProcess(writer)(names.expire("7", { keepStale: true }))
      expect(yield* cards.lookup("7", Effect.succeed("Bea"))).toMatchObject({ outcome: "stale", value: "Ann" })
    }))
}
