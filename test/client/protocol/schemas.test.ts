/** A reply means what its JSON means, however a server or a proxy has written it. */
import { describe, expect, it } from "@effect/vitest"
import * as Dialects from "../../../src/client/protocol/Dialects.ts"
import { count } from "../../../src/client/protocol/RateLimitRequest.ts"
import { Hit, Miss, miss } from "../../../src/core/model/Answer.ts"
import { dialects, reply } from "./wire.ts"

const spellings: Record<string, (document: object) => string> = {
  "as nodes write it": (document) => `${JSON.stringify(document)}\n`,
  indented: (document) => JSON.stringify(document, undefined, 2),
  "in reverse order": (document) => JSON.stringify(Object.fromEntries(Object.entries(document).reverse())),
  "with unknown members": (document) => JSON.stringify({ First: 1, ...document, Last: [] })
}

describe.each(dialects)("in the dialect %s,", (dialect) => {
  const protocol = Dialects.protocolOf(dialect, true)
  const TTL = dialect === "raft" ? "-1" : -1
  const gobj = (Message: string, Value: unknown = null) => ({
    Gobj: { Key: "", Value, TTL },
    Status: Value === null ? 0 : 1,
    Message,
    Error: ""
  })
  const [found, missing, notStored] =
    dialect === "v1"
      ? [{ Key: "k", Value: "[1]", TTL }, { Key: "k", Value: "CACHE_MISS", TTL }, { Message: "NOT_STORED" }]
      : [gobj("OK", [1]), gobj("CACHE_MISS"), gobj("NOT_STORED")]
  const get = protocol.get("k", { withTimeLeft: true })
  const fence = { text: '1-"a"\\' }

  it.each(Object.entries(spellings))("a reply %s is understood", (_, spell) => {
    const answers = [
      [get, found, new Hit([1])],
      [get, { ...found, Left: 250 }, new Hit([1], 250)],
      [get, { ...found, Left: "soon" }, new Hit([1])],
      [get, missing, miss],
      [get, { ...missing, Fence: fence.text }, new Miss(fence)],
      [protocol.put("k", () => "1", -1, fence), { ...notStored, Fence: "" }, "REFUSED"],
      [protocol.add("k", () => "1", -1, fence), { ...notStored, Fence: "" }, "REFUSED"],
      [protocol.add("k", () => "1", -1, fence), notStored, "NOT_STORED"]
    ] as const
    for (const [request, document, answer] of answers) {
      expect(request.decode(reply(spell(document)))).toEqual({ ok: true, answer })
      expect(request.decode(reply(spell({ Returned: "" })))).toMatchObject({ fault: { reason: "Redirected" } })
    }
  })

  it("a fence goes back to its node as it came", () => {
    expect(JSON.parse(`${protocol.put("k", () => "1", -1, fence).encode()}`).Fence).toBe(fence.text)
  })
})

const envelope = { Gobj: { Key: "", Value: null, TTL: -1 }, Status: 0, Message: "", Error: "" }

it.each(Object.entries(spellings))("a server that cannot count says so in a reply %s", (_, spell) => {
  const { decode } = count(Dialects.protocols.v2, "k", { sender: "a", serial: 1, retriedFor: 0, takes: [] })
  expect(decode(reply(spell({ ...envelope, Error: "INVALID_COMMAND_ERR" })))).toEqual({ ok: true, answer: "UNKNOWN" })
})

it("members of this package's nodes are ignored if they have other types", () => {
  const odd = reply(
    JSON.stringify({ ...envelope, Message: "CACHE_MISS", Fence: 1, Replaces: "", Ring: "?", Namesake: 0 })
  )
  expect(Dialects.greet.decode(odd)).toEqual({ ok: true, answer: { dialect: "v2", replaces: false } })
  expect(Dialects.protocols.v2.get("k").decode(odd)).toEqual({ ok: true, answer: miss })
})

it("a value is not walked again, so it may be deeper than the stack", () => {
  const deep = `${"[".repeat(100_000)}${"]".repeat(100_000)}`
  const body = JSON.stringify({ ...envelope, Message: "OK" }).replace("null", deep)
  expect(Dialects.protocols.v2.get("k").decode(reply(body)).ok).toBe(true)
})
