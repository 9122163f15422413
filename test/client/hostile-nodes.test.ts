import { assert, describe, it } from "@effect/vitest"
import { Effect, Option, Record, Result, Schedule } from "effect"
import { type FailureReason, GhostDB } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import type * as HostileServer from "../support/HostileServer.ts"
import { failureThreshold, impatient, isLive, maxReplyBytes, type Node, scene, unharmed } from "../support/scene.ts"

interface Expected {
  readonly class: "ok" | "down" | "suspect" | "refusal" | "too large"
  readonly reason?: FailureReason
  /** Part of the failure's detail. */
  readonly detail?: string
  /** The node's state after one command, if it treats pings in the same way. */
  readonly pings: "live" | "dead"
  /** Whether 64 commands in flight have the same result as one. */
  readonly pipelined: boolean
  /** Whether the connection stays open after an answer. */
  readonly stays: boolean
}

const ok: Expected = { class: "ok", pings: "live", pipelined: true, stays: true }
const suspect = (reason: FailureReason, detail: string): Expected => ({
  class: "suspect",
  reason,
  detail,
  pings: "dead",
  pipelined: false,
  stays: false
})
const bad = (detail: string) => suspect("BadReply", detail)
/** It proves that the node lives. */
const refusal = (detail: string): Expected => ({ ...bad(detail), class: "refusal", pings: "live" })
const reset = (detail: string) => suspect("Reset", detail)
const timeout = suspect("AttemptTimeout", `no reply in 1000 ms`)
/** It does not count against the node. */
const tooLarge: Expected = {
  ...bad(`a reply of more than ${maxReplyBytes} bytes`),
  class: "too large",
  reason: "ReplyTooLarge",
  pings: "live"
}

const expectations: { readonly [what in "refuses" | HostileServer.Hostility]: Expected } = {
  "answers as it should": ok,
  refuses: { ...suspect("Refused", "ECONNREFUSED"), class: "down" },
  "accepts and never answers": timeout,
  "answers after the timeout": timeout,
  "closes without an answer": reset("closed"),
  "closes in the middle of the head": reset("closed"),
  "closes in the middle of the body": reset("closed"),
  "resets the connection": reset(""),
  "resets in the middle of the body": reset(""),
  "sends garbage": bad("not an HTTP/1.1 reply"),
  "speaks another protocol": bad("not an HTTP/1.1 reply"),
  "declares a Content-Length too short": bad("not a v2 reply"),
  "declares a Content-Length too long": timeout,
  "declares two Content-Lengths": bad("Content-Length"),
  "declares a Content-Length and chunks": bad("Transfer-Encoding"),
  "folds a header": bad("header"),
  "sends its reply in chunks": ok,
  "sends a malformed chunk": bad("chunk"),
  "sends two documents": bad("not a v2 reply"),
  "sends half a document": bad("not a v2 reply"),
  // It is the right answer to a ping: that of a v1 server.
  "sends an empty body": { ...bad("not a v2 reply"), pings: "live" },
  // It is the right answer to a ping.
  "answers another command": { ...bad("message"), pings: "live" },
  "answers HTTP 204": bad("HTTP status 204"),
  "answers HTTP 302": bad("HTTP status 302"),
  "answers HTTP 401": refusal("HTTP status 401: the node wants credentials"),
  "answers HTTP 404": refusal("HTTP status 404"),
  "answers HTTP 429": refusal("HTTP status 429"),
  "answers HTTP 431 and closes": refusal("HTTP status 431: the option `headers` is too long"),
  "answers INVALID_REQUEST_ERR": refusal("INVALID_REQUEST_ERR"),
  "answers HTTP 500": bad("HTTP status 500"),
  "sends an endless chunked body": tooLarge,
  "sends an endless body of tiny chunks": tooLarge,
  "sends an endless body until it closes": tooLarge,
  "declares an endless body": tooLarge,
  "sends endless headers": bad("head of more than"),
  "sends one header after another": timeout,
  "sends 1 MB of headers": bad("head of more than"),
  "sends endless interim replies": bad("interim replies"),
  "sends an interim reply first": ok,
  // If its pings also have that dialect, the client uses it from then on.
  "answers in the raft dialect": { ...bad("not a v2 reply"), pings: "live" },
  "answers in the v1 dialect": bad("not a v2 reply"),
  "closes after each reply, and says so": { ...ok, stays: false },
  "declares no length and never closes": timeout,
  "answers by HTTP/1.0 without a length": { ...ok, stays: false },
  "sends its reply byte by byte": ok,
  // Unexpected bytes close the connection. A second reply looks like the reply to a pipelined request.
  "sends unasked bytes behind its reply": { ...ok, pipelined: false, stays: false },
  "sends a second reply": { ...ok, pipelined: false, stays: false }
}

const staysLive = (expected: Expected) => expected.class !== "down" && expected.class !== "suspect"

const observe = Effect.fnUntraced(function* (hostile: Node, key: string) {
  const answer = yield* Effect.result(GhostDB.get(key))
  const topology = yield* topologyNow
  const live = isLive(hostile)(topology)
  const death = topology.dead.map(({ failure }) => failure)
  const failures = Result.match(answer, {
    onFailure: (error) => (error._tag === "NoMoreServers" ? error.failures : []),
    onSuccess: () => death
  })
  if (Result.isSuccess(answer)) assert.deepStrictEqual(answer.success, live ? Option.some(key) : Option.none())
  const [first] = failures
  const failureClass =
    first?.status !== undefined ? "refusal" : first?.reason === "ReplyTooLarge" ? "too large" : "suspect"
  return {
    failure: failures[0],
    node: live ? ("live" as const) : ("dead" as const),
    class: !live ? "down" : Result.isSuccess(answer) ? "ok" : failureClass
  }
})

describe.concurrent("a node that", () => {
  for (const [what, expected] of Record.toEntries(expectations)) {
    const turn = (hostile: Node, pings: "well" | "badly") =>
      what === "refuses" ? hostile.stop : hostile.behave(what, pings)
    const options = expected === timeout ? { ...impatient, retry: Schedule.recurs(0) } : {}

    it.live(what, () =>
      Effect.gen(function* () {
        const answering = yield* scene(options)
        const { hostile, keys } = answering
        const [one, two, three] = yield* unharmed(
          answering,
          Effect.gen(function* () {
            yield* turn(hostile, "well")
            const sent = hostile.bytes().sent
            const seen = yield* Effect.forEach(keys.slice(0, failureThreshold), (key) => observe(hostile, key))
            // The buffers of the sockets may hold more than the client has read.
            assert.isBelow(hostile.bytes().sent - sent, 6 * (maxReplyBytes + 8 * 1024 * 1024))
            if (expected.class === "ok") {
              assert.strictEqual(hostile.connections().accepted, expected.stays ? 1 : failureThreshold)
            }
            if (expected.pipelined) {
              const values = yield* Effect.forEach(keys, (key) => GhostDB.get(key), { concurrency: "unbounded" })
              assert.deepStrictEqual<unknown>(values, keys.map(Option.some))
            }
            return seen
          })
        )
        const silent = yield* scene(options)
        const alike = yield* unharmed(
          silent,
          Effect.andThen(turn(silent.hostile, "badly"), observe(silent.hostile, silent.keys[0]))
        )

        assert.strictEqual(one?.class, expected.class)
        assert.strictEqual(one?.failure?.reason, expected.reason)
        if (expected.detail !== undefined) assert.include(one?.failure?.detail, expected.detail)
        assert.strictEqual(two?.class, expected.class)
        assert.strictEqual(three?.node, staysLive(expected) ? "live" : "dead")
        assert.strictEqual(alike.node, expected.pings)
      })
    )
  }
})
