/** What follows the refusal of a tag's new version. The test plays the server. */
import { expect, it } from "@effect/vitest"
import { localMarker, tag } from "../../../src/core/backend/ReservedKeys.ts"
import type { Fault } from "../../../src/core/model/GhostDBError.ts"
import type { ServerConnection } from "../../../src/redis/connection/Connection.ts"
import { markerFor } from "../../../src/redis/consistency/LocalMarker.ts"
import { withOomFallback } from "../../../src/redis/consistency/OomFallback.ts"

const full: Fault = { reason: "BadReply", detail: "OOM command not allowed" }
const forbidden: Fault = { reason: "BadReply", detail: "NOPERM" }
const version = `shop:${tag("row")}`

/** The faults that the writer gets, and the keys that are removed. */
const outcomeOf = (refusal: Fault, ofScript: Fault | undefined, isCluster = false) => {
  const outcome = { faults: Array.of<Fault | undefined>(), removed: Array.of<unknown>() }
  const send: ServerConnection["send"] = (command, args, onReply) => {
    if (command === "unlink") outcome.removed.push(...args)
    onReply(command === "unlink" ? undefined : ofScript, 1)
  }
  const [connection, marker] = [{ send } as ServerConnection, markerFor(version, { isCluster })]
  withOomFallback(connection, version, "{}", 60, marker, (fault) => outcome.faults.push(fault))(refusal, undefined)
  return outcome
}

it("an expiry succeeds on a full server that runs the script, and ends no local values of other tags", () =>
  expect(outcomeOf(full, undefined)).toEqual({ faults: [undefined], removed: [] }))

it("an expiry that the script cannot write either ends entries and local values, and is retried", () => {
  expect(outcomeOf(full, forbidden)).toEqual({ faults: [full], removed: [version, `shop:${localMarker}`] })
  expect(outcomeOf(full, forbidden, true)).toEqual({ faults: [full], removed: [version] })
})

it("no other refusal is worked around", () =>
  expect(outcomeOf(forbidden, undefined)).toEqual({ faults: [forbidden], removed: [] }))

it("a missing entry ends no local values", () => expect(markerFor("shop:row", { isCluster: false })).toBeUndefined())
