import { describe, it } from "@effect/vitest"
import { assertTrue, deepStrictEqual, strictEqual } from "@effect/vitest/utils"
import { Option, Predicate } from "effect"
import * as FastCheck from "fast-check"
import * as Dialects from "../../../src/client/protocol/Dialects.ts"
import type * as Protocol from "../../../src/client/protocol/Protocol.ts"
import { Hit, toOption } from "../../../src/core/model/Answer.ts"
import type { Dialect } from "../../../src/core/model/Dialect.ts"
import { jsonText, stringOf } from "../../../src/core/model/JsonCodec.ts"
import { prop } from "../../support/prop.ts"
import { dialects, every, read, reply } from "./wire.ts"

// How a server treats a value

/** JSON in Go's notation. */
const goJson = (value: unknown): string =>
  `${JSON.stringify(value).replace(/[<>&\u2028\u2029]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`)}\n`

const member = (value: unknown, name: string): unknown => (Predicate.isObject(value) ? value[name] : undefined)

/** The reply to a get after a put. */
const stored = (dialect: Dialect, { encode }: Protocol.Request<unknown>): string => {
  const request: unknown = JSON.parse(stringOf(encode()))
  if (dialect === "v1") return goJson({ Key: member(request, "Key"), Value: member(request, "Value"), TTL: 0 })
  const TTL = dialect === "v2" ? -1 : "-1"
  const Value = member(member(request, "Gobj"), "Value")
  return goJson({ Gobj: { Key: "", Value, TTL }, Status: 1, Message: "OK", Error: "" })
}

const hostile = [
  ["null", "null"],
  ["what v1 says of a miss", '"CACHE_MISS"'],
  ["a whole reply", '{"Gobj":{"Key":"","Value":null,"TTL":-1},"Status":0,"Message":"CACHE_MISS","Error":""}'],
  ["a text that is JSON", '"{\\"a\\":1}"'],
  ["the empty string", '""'],
  [
    "the prototype",
    '{"__proto__":{"Message":"CACHE_MISS"},"constructor":{"prototype":1},"toString":null,"hasOwnProperty":0}'
  ],
  ["nothing but the prototype", '{"__proto__":null}'],
  ["the prototype in a list", '[{"__proto__":[]},{"__proto__":{"__proto__":1}}]'],
  ["keys that are indexes", '{"1":"b","0":"a","-1":"c","length":3}'],
  ["one key twice", '{"a":1,"a":2}'],
  ["the empty key", '{"":{"":""}}'],
  ["huge numbers", "[1.7976931348623157e308,-1.7976931348623157e308,12345678901234567890,9007199254740993]"],
  ["tiny numbers", "[5e-324,-5e-324,0.1,1e-7,1e21,0]"],
  ["line separators", '"\u2028\u2029"'],
  ["escapes", '"\\u0000\\u001f\\"\\\\\\/\\b\\f\\n\\r\\t\\u2028\\ud83d\\ude00"'],
  ["lone surrogates", '["\\ud800","\\udc00x"]'],
  ["markup", '"<script>&amp;</script>"'],
  ["blanks around", ' \n\t{ "a" : [ 1 , 2 ] } \r\n']
] as const

for (const dialect of dialects) {
  const protocol = Dialects.protocols[dialect]

  describe(`${dialect}: values`, () => {
    prop(
      "are read back unchanged",
      { key: FastCheck.string(), value: FastCheck.jsonValue({ stringUnit: "binary" }) },
      ({ key, value }) => {
        const json = JSON.stringify(value)
        const body = stored(
          dialect,
          protocol.put(key, () => json, -1)
        )
        deepStrictEqual(read(protocol.get(key), reply(body)), { answer: Option.some(JSON.parse(json)) })
      },
      { fastCheck: { numRuns: 500 } }
    )

    for (const [name, json] of hostile) {
      it(`are read back unchanged: ${name}`, () => {
        const body = stored(
          dialect,
          protocol.put("k", () => json, -1)
        )
        deepStrictEqual(protocol.get("k").decode(reply(body)), { ok: true, answer: new Hit(JSON.parse(json)) })
        assertTrue(!("Message" in Object.prototype))
      })
    }

    it("are read back unchanged: kept and sent as bytes", () => {
      const value = "é😀\u2028 ".repeat(20_000)
      const json = jsonText(JSON.stringify(value))
      const put = protocol.put("k", () => json, -1)
      for (const text of [json, put.encode(), protocol.add("k", () => json, 60).encode()])
        assertTrue(text instanceof Uint8Array)
      deepStrictEqual(read(protocol.get("k"), reply(stored(dialect, put))), { answer: Option.some(value) })
    })

    it("are read back unchanged, except minus zero, which JSON.stringify cannot write", () => {
      const body = stored(
        dialect,
        protocol.put("k", () => JSON.stringify([-0]), -1)
      )
      deepStrictEqual(read(protocol.get("k"), reply(body)), { answer: Option.some([0]) })
    })

    it("are read back unchanged: 100,000 nested lists", () => {
      const depth = 100_000
      const json = "[".repeat(depth) + "]".repeat(depth)
      const body =
        dialect === "v1"
          ? `{"Key":"k","Value":"${json}","TTL":0}`
          : `{"Gobj":{"Key":"","Value":${json},"TTL":${dialect === "v2" ? "-1" : '"-1"'}},"Status":1,"Message":"OK","Error":""}`
      const decoded = protocol.get("k").decode(reply(body))
      const value = decoded.ok ? Option.getOrUndefined(toOption(decoded.answer)) : undefined
      let found = 0
      for (let list: unknown = value; Array.isArray(list); list = list[0]) found++
      strictEqual(found, depth)
      for (const [command, request] of Object.entries(every(protocol))) {
        strictEqual(typeof request.decode(reply(json)).ok, "boolean", command)
      }
    })
  })
}
