/** One name is one node, and the log says so where it is not. `cli/commands/names.test.ts` has the same for `ghostdb ping`. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDBMemory } from "effect-ghostdb"
import * as NameServer from "../../support/NameServer.ts"
import { mistakes, nodesOn, noMistakes, programOf } from "../../support/sharedHostName.ts"
import { isLinux } from "../../support/tools.ts"

describe.skipIf(!isLinux)("a name", () => {
  for (const [what, addresses, servers, words] of mistakes) {
    it.live(`of ${what} is reported, once`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const name = names.set("headless", addresses)
        const node = `${name}:${yield* servers}`
        const program = yield* programOf(node)
        yield* program.useUntil(() => names.timesAsked(name) > 4)
        expect(program.warnings()).toEqual([expect.stringContaining(`the name ${node} ${words}`)])
      })
    )
  }

  it.live("that moves while its old node runs is reported", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const name = names.set("moving", ["127.0.0.1"])
      const program = yield* programOf(`${name}:${yield* nodesOn()}`)
      yield* program.useUntil(() => names.timesAsked(name) > 4)
      expect(program.warnings()).toEqual([])
      names.set("moving", ["127.0.0.2"])
      yield* program.warned
      expect(program.warnings()[0]).toContain("another node than the one in use, which still runs: now to 127.0.0.2")
    })
  )

  for (const [what, addresses, servers] of noMistakes) {
    it.live(`of ${what} is no mistake`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const name = names.set("fine", addresses)
        const program = yield* programOf(`${name}:${yield* servers}`)
        yield* program.useUntil(() => names.timesAsked(name) > 4)
        expect(program.warnings()).toEqual([])
      }).pipe(Effect.provide(GhostDBMemory()))
    )
  }
})
