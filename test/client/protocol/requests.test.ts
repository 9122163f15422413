import { describe, it } from "@effect/vitest"
import { deepStrictEqual, strictEqual } from "@effect/vitest/utils"
import * as FastCheck from "fast-check"
import * as Dialects from "../../../src/client/protocol/Dialects.ts"
import { miss } from "../../../src/core/model/Answer.ts"
import { stringOf } from "../../../src/core/model/JsonCodec.ts"
import { prop } from "../../support/prop.ts"
import { dialects, words } from "./wire.ts"

for (const dialect of dialects) {
  const protocol = Dialects.protocols[dialect]

  describe(`${dialect}: requests`, () => {
    it("have a result for when they are too large", () => {
      strictEqual(protocol.put("k", () => "1", -1).whenTooLarge, "TOO_LARGE")
      strictEqual(protocol.add("k", () => "1", -1).whenTooLarge, "TOO_LARGE")
      strictEqual(protocol.delete("k").whenTooLarge, "NOT_FOUND")
      deepStrictEqual(protocol.get("k").whenTooLarge, miss)
    })

    it("know whether the empty key is allowed", () => {
      strictEqual(protocol.allowsEmptyKey, dialect !== "v1")
      strictEqual(protocol.dialect, dialect)
    })

    prop(
      "hold key, value and TTL in one JSON document",
      {
        key: FastCheck.oneof(FastCheck.string(), FastCheck.string({ unit: "binary" }), words),
        value: FastCheck.jsonValue({ stringUnit: "binary" }),
        ttl: FastCheck.oneof(FastCheck.constant(-1), FastCheck.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }))
      },
      ({ key, ttl, value }) => {
        const json = JSON.stringify(value)
        const written = JSON.parse(json)
        const pair = {
          v1: { Key: key, Value: json, TTL: ttl },
          v2: { Gobj: { Key: key, Value: written, TTL: ttl } },
          raft: { Gobj: { Key: key, Value: written, TTL: String(ttl) } }
        }[dialect]
        const alone = dialect === "v1" ? { Key: key } : { Gobj: { Key: key } }
        deepStrictEqual(JSON.parse(stringOf(protocol.put(key, () => json, ttl).encode())), pair)
        deepStrictEqual(JSON.parse(stringOf(protocol.add(key, () => json, ttl).encode())), pair)
        deepStrictEqual(JSON.parse(stringOf(protocol.get(key).encode())), alone)
        deepStrictEqual(JSON.parse(stringOf(protocol.delete(key).encode())), alone)
      },
      { fastCheck: { numRuns: 1000 } }
    )
  })
}
