/** A key stays hidden for as long as any of its removals waits for a retry. */
import { expect, it } from "@effect/vitest"
import { Unsent } from "../../../src/cache/flight/PendingRemovals.js"

const senderOf = (unsent: Unsent, place = "") => {
  const sender = { place, cancel: (key: string) => unsent.delete(key, sender) }
  return sender
}

it("an old entry stays hidden until the last sender has removed it", () => {
  const unsent = new Unsent()
  const [one, other] = [senderOf(unsent), senderOf(unsent)]
  for (const sender of [one, one, other]) unsent.add("key", sender)
  unsent.add("another key", other)
  for (const sender of [one, one]) unsent.delete("key", sender)
  expect([unsent.has("key"), unsent.size]).toEqual([true, 2])
  unsent.delete("key", other)
  expect([unsent.has("key"), unsent.has("another key"), unsent.size]).toEqual([false, true, 1])
})

it("a write cancels no retry of a removal that was sent after it began, whichever removal has failed last", () => {
  for (const moments of [[2], [1, 2], [2, 1]]) {
    const unsent = new Unsent()
    const sender = senderOf(unsent)
    for (const sentAt of moments) unsent.add("key", sender, sentAt)
    unsent.overwritten("key", "", 1)
    expect(unsent.has("key"), `${moments}`).toBe(true)
    unsent.overwritten("key", "", 2)
    expect(unsent.has("key"), `${moments}`).toBe(false)
  }
})
