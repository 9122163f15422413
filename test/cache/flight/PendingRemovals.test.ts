/** A key stays hidden for as long as any of its removals waits for a retry. */
import { expect, it } from "@effect/vitest"
import { PendingRemovals } from "../../../src/cache/flight/PendingRemovals.ts"

const senderOf = (pending: PendingRemovals, place = "") => {
  const sender = { place, cancel: (key: string) => pending.delete(key, sender) }
  return sender
}

it("an old entry stays hidden until the last sender has removed it", () => {
  const pending = new PendingRemovals()
  const [one, other] = [senderOf(pending), senderOf(pending)]
  for (const sender of [one, one, other]) pending.add("key", sender)
  pending.add("another key", other)
  for (const sender of [one, one]) pending.delete("key", sender)
  expect([pending.has("key"), pending.size]).toEqual([true, 2])
  pending.delete("key", other)
  expect([pending.has("key"), pending.has("another key"), pending.size]).toEqual([false, true, 1])
})

it("a write cancels no retry of a removal that was sent after it began, whichever removal has failed last", () => {
  for (const moments of [[2], [1, 2], [2, 1]]) {
    const pending = new PendingRemovals()
    const sender = senderOf(pending)
    for (const sentAt of moments) pending.add("key", sender, sentAt)
    pending.overwritten("key", "", 1)
    expect(pending.has("key"), `${moments}`).toBe(true)
    pending.overwritten("key", "", 2)
    expect(pending.has("key"), `${moments}`).toBe(false)
  }
})
