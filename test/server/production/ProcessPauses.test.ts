import { afterEach, expect, it, vi } from "@effect/vitest"
import { Effect } from "effect"
import { standalone } from "../../support/standalone.ts"
import { handoverBy } from "../handover.ts"

afterEach(() => void vi.useRealTimers())

it.live("a node whose process has paused asks for a handoff before it serves again", () =>
  Effect.gen(function* () {
    // The clock stands still, so that a busy machine makes no pause.
    vi.useFakeTimers({ toFake: ["Date"] })
    const { address } = yield* standalone()
    const post = (command: string, body: object) =>
      Effect.promise(async () => {
        const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
        return (await fetch(`http://${address}/${command}`, request)).text()
      })
    const getAfter = (millis: number) => {
      vi.setSystemTime(Date.now() + millis)
      return post("get", { Gobj: { Key: "a" }, Fence: "" })
    }
    yield* handoverBy((message) => post("handover", message))({ Known: 0, Kept: {} })
    expect(yield* getAfter(300)).toContain("CACHE_MISS")
    expect(yield* getAfter(2000)).toContain('"Returned":""')
  })
)
