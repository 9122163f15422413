import { describe, expect, it } from "@effect/vitest"
import * as fc from "fast-check"
import { goJson, goString } from "../../../src/server/node/GoJson.ts"
import { JsonDocument, nameOf } from "../../../src/server/node/JsonDocument.ts"
import { afterPlain, givenUp } from "../../../src/server/node/PlainJson.ts"
import { prop } from "../../support/prop.ts"

const byCharacters = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b))

/** The same by way of the values: slower, and with a stack. */
const written = (value: unknown): string => {
  if (Array.isArray(value)) return `[${value.map(written).join(",")}]`
  if (typeof value === "object" && value !== null) {
    const names = Object.keys(value).sort(byCharacters)
    return `{${names.map((name) => `${written(name)}:${written(Reflect.get(value, name))}`).join(",")}}`
  }
  if (Object.is(value, -0)) return "-0"
  return JSON.stringify(typeof value === "string" ? value.toWellFormed() : value).replace(
    /[<>&\u2028\u2029]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`
  )
}

const parsed = (json: string): unknown => {
  try {
    return [JSON.parse(json)]
  } catch {
    return undefined
  }
}

const texts = fc.oneof(
  fc.constantFrom(
    "a",
    "b",
    "ab",
    "a\n",
    "a\t",
    'a"',
    "a\\",
    "a<",
    "é",
    "日",
    "\u2020",
    "\u2028",
    "\uffff",
    "😀",
    "\ud800",
    "",
    "a\u0001"
  ),
  fc.string({ unit: "binary", maxLength: 5 })
)

const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { depthSize: "small", withCrossShrink: true },
    texts,
    fc.oneof(fc.double({ noNaN: true, noDefaultInfinity: true }), fc.integer(), fc.constantFrom(-0, 1e21, 1e-7, 1e-6)),
    fc.constantFrom(null, true, false),
    fc.array(tie("value"), { maxLength: 4 }),
    fc.dictionary(texts, tie("value"), { maxKeys: 6 })
  )
}))

/** A JSON text with another spelling: blanks, escapes, and figures that say nothing. */
const respelt = fc.tuple(value, fc.iterator(fc.nat(11), { minLength: Infinity })).map(([value, choices]) =>
  JSON.stringify(value).replace(/"(?:\\.|[^"\\])*"|-?[\d.]+(?:e[+-]?\d+)?|[[\]{},:]/g, (token) => {
    const { value: choice = 0 } = choices.next()
    if (/^-?\d+$/.test(token)) return [`${token}.0`, `${token}e0`, `${token}E+00`, `${token}.00`][choice] ?? token
    if (token.startsWith('"') && choice === 0) {
      return `"${[...JSON.parse(token).split("")].map((c) => `\\u${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`).join("")}"`
    }
    return choice === 1 ? ` ${token}\n\t\r` : token
  })
)

const seeded = (numRuns: number) => ({ fastCheck: { seed: 58, numRuns } })

const textOf = (bytes: Uint8Array) => String(Buffer.from(bytes))

/** The value that a node gives back: no string has a lone surrogate, and no number is infinite. */
const portable = (value: unknown): unknown => {
  if (typeof value === "string") return value.toWellFormed()
  if (typeof value === "number") return Number.isFinite(value) ? value : null
  if (typeof value !== "object" || value === null) return value
  if (Array.isArray(value)) return value.map(portable)
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name.toWellFormed(), portable(member)]))
}

const fragments = [
  ...'{}[]",:0-+.eE19 \\/untrfdD\ufeff\n\u0001\u00a0é',
  "",
  "\\u",
  "\\ud83d",
  "\\udE00",
  "e999",
  "null",
  "{}"
]

/** A JSON text in which up to three places were overwritten, so that it is often none. */
const damaged = (texts: fc.Arbitrary<string>) =>
  fc
    .tuple(texts, fc.array(fc.tuple(fc.nat(), fc.nat(2), fc.constantFrom(...fragments)), { maxLength: 3 }))
    .map(([json, changes]) =>
      changes
        .reduce((text, [at, cut, fragment]) => {
          const place = at % (text.length + 1)
          return text.slice(0, place) + fragment + text.slice(place + cut)
        }, json)
        .toWellFormed()
    )

const jumbled = fc.array(fc.constantFrom(...fragments), { maxLength: 6 }).map((parts) => parts.join(""))

describe("a request's JSON", () => {
  // One document reads them all, as in a node: what it refuses must leave nothing behind.
  const document = new JsonDocument()

  prop(
    "is refused where JSON.parse refuses it, and has the same value otherwise",
    [fc.oneof(damaged(respelt), jumbled)],
    ([json]) => {
      const expected = portable(parsed(json))
      const bytes = Buffer.from(json)
      for (const text of [json, bytes]) {
        const found = document.read(text) === undefined ? [JSON.parse(textOf(document.json(0)))] : undefined
        expect(found, json).toEqual(expected)
      }
      expect(String(bytes)).toBe(json)
    },
    seeded(5000)
  )

  prop(
    "has the members that JSON.parse finds",
    [fc.array(fc.tuple(fc.constantFrom("a", "\\u0061", "ab", "b", ""), respelt), { maxLength: 4 }), respelt],
    ([members, other]) => {
      const inner = `{${members.map(([name, json]) => `"${name}" : ${json} `).join()}}`
      const json = `{"list":[${inner}],"Gobj":{"a":0},"Gobj":${inner},"a":${other}}`
      expect(document.read(json)).toBeUndefined()
      const found = document.member(document.member(0, nameOf("Gobj")), nameOf("a"))
      expect(found === 0 ? undefined : JSON.parse(textOf(document.json(found)))).toEqual(portable(JSON.parse(inner).a))
      expect(JSON.parse(textOf(document.json(document.member(0, nameOf("a")))))).toEqual(portable(JSON.parse(other)))
      expect(document.member(document.member(0, nameOf("list")), nameOf("a"))).toBe(0)
    },
    seeded(300)
  )

  it.each([
    ['{ "b":1.0,\n"a":"<\\u00E9\\/","a":12345678901234567890}', undefined],
    ['["\\ud83d\\ude00",1e308,1e-999]', undefined],
    ['["\\ude00\\ud83d","\\\\ud83d"]', '["\\ufffd\\ufffd","\\\\ud83d"]'],
    ["[2e308,-1E+999]", "[null ,null   ]"],
    ["9".repeat(309), "null".padEnd(309)]
  ])("keeps its bytes, unless other languages could not read them: %#", (json, mended = json) => {
    expect(document.read(Buffer.from(json))).toBeUndefined()
    expect(textOf(document.json(0))).toBe(mended)
  })

  it("takes no memory for the parts of a value", () => {
    const text = Buffer.from(`[${"{},".repeat(300_000)}{"b":1,"a":2}]`)
    const before = process.memoryUsage().heapUsed
    expect(document.read(text)).toBeUndefined()
    expect(document.parts).toBe(300_004)
    // The objects alone would take 17 MB.
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(4e6)
  })
})

describe("the fast path", () => {
  const document = new JsonDocument()

  const outcome = (json: string, opening: string) =>
    document.read(Buffer.from(`${opening}${json}]]]`)) ??
    `${document.parts} ${textOf(document.json(0).subarray(opening.length))}`

  /** The fast path begins at the third bracket, and leaves all to the full scan if a blank follows that. */
  const disagrees = (json: string) => outcome(json, "[[[") !== outcome(json, "[[[ ")

  const endOf = (json: string) => afterPlain(new DataView(new TextEncoder().encode(json).buffer), 0, { parts: 0 })

  const sample = String.raw`{"a":[0,-0,-12.50,3e-7,true,false,null,{},[]],"":{"b":"é日😀 !#[]\n\"\\\u001f\ud7ff\uE000"},"c":1}`

  prop(
    "gives the verdict, the bytes and the count of the full scan",
    [fc.oneof(damaged(value.map((one) => JSON.stringify(one))), damaged(fc.constant(sample)), jumbled)],
    ([json]) => !disagrees(json),
    seeded(5000)
  )

  it("agrees with the full scan on each ASCII character at each place of a value", () => {
    const characters = ["", ...Array.from({ length: 128 }, (_, code) => String.fromCharCode(code))]
    for (let at = 0; at < sample.length; at++) {
      const changed = characters.flatMap((one) =>
        [0, 1].map((cut) => sample.slice(0, at) + one + sample.slice(at + cut))
      )
      expect(changed.filter(disagrees)).toEqual([])
    }
  })

  it("agrees with the full scan on deep values and long numbers", () => {
    const deep = [28, 29, 30, 31, 32, 33, 9996, 9997].flatMap((levels) =>
      ["}", "]"].map((closing) => `{"a":${"[".repeat(levels)}1${"]".repeat(levels)}${closing}`)
    )
    expect([...deep, "9".repeat(308), "9".repeat(309), `${"9".repeat(320)}e-1`].filter(disagrees)).toEqual([])
  })

  it("takes a usual value, also as the last member of a request", () => {
    expect(endOf(`${sample}}}`)).toBe(Buffer.byteLength(sample))
  })

  it("gives up wherever a text is cut off", () => {
    for (let at = 0; at < sample.length; at++) expect(endOf(sample.slice(0, at))).toBe(givenUp)
  })
})

describe("JSON in Go's notation", () => {
  prop(
    "does not depend on the spelling",
    [respelt],
    ([json]) => {
      expect(goJson(json)).toBe(written(JSON.parse(json)))
    },
    seeded(100)
  )

  it("keeps the last of several members with one name", () => {
    expect(goJson('{"b":1,"a":{"z":1,"y":2},"b":[{"d":1,"c":2,"d":3}],"a":0}')).toBe('{"a":0,"b":[{"c":2,"d":3}]}')
    expect(goJson('{"a":1,"\\u0061":2}')).toBe('{"a":2}')
  })

  it("sorts names by their characters, escaped or not", () => {
    const names = ["", "\t", "\n", '"', "&", "<", "<a", "\\", "a", "\u2027", "\u2028", "\u2030", "\uffff", "😀"]
    const text = `{${names
      .map((name) => `${JSON.stringify(name)}:0`)
      .reverse()
      .join()}}`
    expect(goJson(text)).toBe(`{${names.map((name) => `${goString(name)}:0`).join()}}`)
  })
})
