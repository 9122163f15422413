/** `ghostdb ping` says when a name leads to several nodes. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDBMemory } from "effect-ghostdb"
import * as NameServer from "../../support/NameServer.ts"
import { mistakes, nodesOn, noMistakes, programOf } from "../../support/sharedHostName.ts"
import { isLinux } from "../../support/tools.ts"
import { until } from "../../support/until.ts"
import { runHere, startHere } from "../support.ts"

const ping = (node: string, ...flags: Array<string>) => runHere(["ping", "--nodes", node, "--timeout", "60s", ...flags])

describe.skipIf(!isLinux)("ping", () => {
  for (const [what, addresses, servers, words] of mistakes) {
    it.live(`reports the name of ${what}, in each form of its output`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const node = `${names.set("headless", addresses)}:${yield* servers}`
        const { code, stderr, stdout } = yield* ping(node)
        expect([code, stdout, stderr]).toEqual([
          0,
          expect.stringContaining(words),
          expect.stringContaining("a name of its own")
        ])
        expect(JSON.parse((yield* ping(node, "--json")).stdout).nodes[0].warning).toContain(words)
        const watch = yield* startHere(["ping", "--nodes", node, "--watch", "--interval", "100ms"])
        yield* until("the watch reports it", () => watch.stdout().includes(words))
      })
    )
  }

  it.live("hears from the programs on an old node that its name has moved", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const node = `${names.set("moving", ["127.0.0.1"])}:${yield* nodesOn()}`
      const program = yield* programOf(node)
      yield* program.useUntil(() => true)
      names.set("moving", ["127.0.0.2"])
      yield* program.warned
      expect((yield* ping(node)).stdout).toContain("leads running programs to another node too")
    })
  )

  for (const [what, addresses, servers] of noMistakes) {
    it.live(`finds no mistake in the name of ${what}`, () =>
      Effect.gen(function* () {
        const names = yield* NameServer.make
        const { code, stderr, stdout } = yield* ping(`${names.set("fine", addresses)}:${yield* servers}`)
        expect([code, stderr, stdout.includes("but")]).toEqual([0, "", false])
      }).pipe(Effect.provide(GhostDBMemory()))
    )
  }
})
