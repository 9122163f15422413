/** What the protocol says of writes with a fence, which a gateway must answer as a node does. */
import { expect } from "@effect/vitest"
import { Effect } from "effect"
import * as Fence from "../../src/core/model/Fence.ts"
import * as HandoffMessages from "../../src/core/model/HandoffMessages.ts"

/** Checks `put` and `add` on the node or gateway at `address`. The server must not have these keys yet. */
export const checkFencedWrites = (address: string): Effect.Effect<void> =>
  Effect.promise(async () => {
    const post = async (command: string, members: object) => {
      const reply = await fetch(`http://${address}/${command}`, { method: "POST", body: JSON.stringify(members) })
      return (await reply.json()) as { readonly Message?: string; readonly Fence?: string }
    }
    const send = async (command: string, Key: string, TTL = 60, Fence?: string) =>
      (await post(command, { Gobj: { Key, Value: 1, TTL }, Fence })).Message
    const fenceOf = async (key: string) => {
      const ofPing = (await post("ping", { Replaces: null, Fence: "" })).Fence
      if (ofPing !== Fence.byKey) return ofPing
      const message = HandoffMessages.encode({ _tag: "TakeFences", keys: [key], isExact: false })
      return HandoffMessages.decodeFences(await post("handover", message))?.[0] ?? undefined
    }

    for (const command of ["put", "add"]) {
      for (const ttl of [60, 0]) {
        const key = `fenced:${command}:${ttl}`
        const outdated = await fenceOf(key)
        await send("delete", key)
        expect([key, await send(command, key, ttl, outdated)]).toEqual([key, "NOT_STORED"])
        expect([key, await send(command, key, ttl, await fenceOf(key))]).toEqual([key, "STORED"])
      }
    }
    await send("put", "fenced:taken")
    for (const ttl of [60, 0]) {
      for (const fence of [undefined, await fenceOf("fenced:taken")]) {
        expect([ttl, await send("add", "fenced:taken", ttl, fence)]).toEqual([ttl, "NOT_STORED"])
      }
    }
    expect(await send("delete", "fenced:taken")).toBe("REMOVED")
  })
