/** The page of `ghostdb ui` on real servers, in Chromium. Its lookups are compared with `ghostdb get`. */
import { existsSync, rmSync } from "node:fs"
import { afterAll, assert, describe } from "@effect/vitest"
import { Effect } from "effect"
import { cliFor, evenFileOf, folder, keyOn } from "../../cli/scene.ts"
import { poll } from "../../support/until.ts"
import { chromiumProgram, launch, openIn, operatorOf, run, startUi } from "../../ui/support.ts"
import * as RealCluster from "./RealCluster.ts"
import { scenario } from "./support.ts"

afterAll(() => rmSync(folder, { recursive: true }))

describe.skipIf(!existsSync(chromiumProgram))("the page of ghostdb ui", () => {
  for (const { server } of RealCluster.servers) {
    scenario(`reads as ghostdb get does, before, in and after the outage of a node: ${server}`, () =>
      Effect.gen(function* () {
        const nodes = yield* RealCluster.make(server, 3)
        const addresses = nodes.map(({ address }) => address)
        // Of raft members, the first is the leader.
        const owner = nodes[0]!
        const key = keyOn(addresses, owner.address)
        const file = evenFileOf(addresses)
        const { ghostdb } = cliFor(file)
        const browser = yield* Effect.acquireRelease(run(launch), (browser) => run(() => browser.close()))
        const { url } = yield* startUi(process.env.GHOSTDB_COMMAND ?? "", [file], "--write", "--timeout", "10s")
        const { page, problems } = yield* openIn(browser, url)
        const { lookUpAsGet, press } = operatorOf(page, file)
        yield* ghostdb(["put", key, '{"old":[1]}'])
        yield* lookUpAsGet("absent", undefined)
        yield* lookUpAsGet(key, { old: [1] })

        yield* owner.kill
        yield* run(() => page.getByText("2 of 3 live").waitFor())
        if (server === "raft") {
          yield* poll(ghostdb(["put", key, '"new"']), ({ code }) => code === 0, "there is a new leader")
          assert.include(yield* lookUpAsGet(key, "new"), "Every member of its raft cluster")
        } else {
          const isDown = `${owner.address} is down (connection refused`
          assert.include(yield* lookUpAsGet(key, undefined), isDown)
          const [deleted, flushed] = [yield* press("Delete"), yield* press("Flush all nodes", "Do it")]
          const [ofValue, ofEntries] =
            server === "own"
              ? ["drops its own value before it serves again", "before it serves again"]
              : ["may return with its own value", "may return with its entries"]
          for (const part of [isDown, ofValue]) assert.include(deleted, part)
          for (const part of [isDown, ofEntries]) assert.include(flushed, part)
          yield* ghostdb(["put", key, '"new"'])
          assert.include(yield* lookUpAsGet(key, "new"), isDown)
          yield* owner.start
          assert.notInclude(yield* lookUpAsGet(key, undefined), isDown)
        }
        assert.deepStrictEqual(problems, [])
      })
    )
  }
})
