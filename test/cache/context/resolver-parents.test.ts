/** A resolver that reads a store. It runs on Effect's own scheduler and clock, as in production. */
import { Effect, Exit, Request, RequestResolver, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { expect, it } from "vitest"

class PathOf extends Request.TaggedClass("PathOf")<{ readonly id: string }, string, never, GhostDB> {}

const parents = new Map([
  ["green", "tea"],
  ["tea", "drinks"]
])

it.each([{}, { lock: true }, { timeout: { hard: "1 hour" } }] as const)(
  "a resolver gets a row's parent, whose load waits in the same batch, with %o",
  async (options) => {
    const paths = GhostDB.forSchema(Schema.String, { prefix: "path:", ...options })
    const resolver: RequestResolver.RequestResolver<PathOf> = RequestResolver.make<PathOf>((entries) =>
      Effect.forEach(
        entries,
        (entry) => {
          const { id } = entry.request
          const parent = parents.get(id)
          const path = parent === undefined ? Effect.succeed(id) : Effect.map(pathOf(parent), (up) => `${up}/${id}`)
          return Effect.map(Effect.provideContext(path, entry.context), (path) =>
            entry.completeUnsafe(Exit.succeed(path))
          )
        },
        { discard: true }
      )
    )
    const pathOf = (id: string): Effect.Effect<string, never, GhostDB> =>
      Effect.orDie(paths.getOrElse(id, Effect.request(new PathOf({ id }), resolver)))
    const all = Effect.forEach(["green", "tea", "drinks"], pathOf, { concurrency: "unbounded" })
    expect(await Effect.runPromise(Effect.provide(all, GhostDBTest))).toEqual([
      "drinks/tea/green",
      "drinks/tea",
      "drinks"
    ])
  }
)
