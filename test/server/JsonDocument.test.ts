import { describe, expect, it } from "@effect/vitest"
import { FastCheck as fc } from "effect"
import { goJson, goString } from "../../src/server/node/GoJson.js"
import { JsonDocument, nameOf } from "../../src/server/node/JsonDocument.js"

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
const respelt = fc.tuple(value, fc.infiniteStream(fc.nat(11))).map(([value, choices]) =>
  JSON.stringify(value).replace(/"(?:\\.|[^"\\])*"|-?[\d.]+(?:e[+-]?\d+)?|[[\]{},:]/g, (token) => {
    const { value: choice = 0 } = choices.next()
    if (/^-?\d+$/.test(token)) return [`${token}.0`, `${token}e0`, `${token}E+00`, `${token}.00`][choice] ?? token
    if (token.startsWith('"') && choice === 0) {
      return `"${[...JSON.parse(token).split("")].map((c) => `\\u${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`).join("")}"`
    }
    return choice === 1 ? ` ${token}\n\t\r` : token
  })
)

describe("a request's JSON", () => {
  it.prop("is written as Go does, whatever its spelling", [respelt], ([json]) => {
    expect(goJson(json)).toBe(written(JSON.parse(json)))
  })

  it.prop(
    "is read where JavaScript reads it",
    [fc.json(), fc.nat(), fc.nat(2), fc.constantFrom(...'{}[]",:0-+.eE1 \\/untrf\ufeff\n\u0001')],
    ([json, at, cut, character]) => {
      const place = at % (json.length + 1)
      const odd = json.slice(0, place) + character + json.slice(place + cut)
      const bytes = Buffer.from(odd)
      for (const text of [odd, bytes]) {
        expect(new JsonDocument(0).read(text) === undefined, odd).toBe(parsed(odd) !== undefined)
      }
    }
  )

  it("writes long numbers with the fewest digits, whichever came", () => {
    const texts = Array.from({ length: 3000 }, (_, i) => {
      const number = i % 10 === 0 ? 2 ** ((i % 770) / 10 - 20) : Math.sin(i) * 10 ** ((i % 53) - 30)
      const spelt = [String(number), ...[15, 16, 17, 18].map((digits) => number.toPrecision(digits))]
      return spelt.flatMap((text) => [text, ...["0", "1", "5", "9"].map((digit) => text.replace(/\d(?=e|$)/, digit))])
    })
    const wrong = texts.flat().filter((text) => goJson(text) !== String(Number(text)))
    expect(wrong).toEqual([])
  })

  it("sorts each record by its own names, though it is like the one before", () => {
    expect(goJson('[{"cx":1,"ax":2,"bx":3},{"bx":1,"cx":2,"ax":3},{"bx":1,"bx":2,"ax":3}]')).toBe(
      '[{"ax":2,"bx":3,"cx":1},{"ax":3,"bx":1,"cx":2},{"ax":3,"bx":2}]'
    )
  })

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

  it("finds the members of two levels by name, and writes each alone", () => {
    const document = new JsonDocument(2)
    document.read(
      '{"a":{"x":0},"Gobj":{"Value":{"b":{"d":1,"c":2},"a":3},"Key":"k\\n","Value":{"n":[{"z":1,"b":2}],"m":4}},"x":-1}'
    )
    const gobj = document.member(0, nameOf("Gobj"))
    expect(String(Buffer.from(document.json(document.member(gobj, nameOf("Value")))))).toBe(
      '{"m":4,"n":[{"b":2,"z":1}]}'
    )
    expect(document.simple(document.member(gobj, nameOf("Key")))).toBe("k\n")
    expect(document.member(gobj, nameOf("x"))).toBe(0)
    expect(document.simple(document.member(0, nameOf("x")))).toBe(-1)
  })

  it("takes memory in proportion to the text", () => {
    const before = process.memoryUsage().heapUsed
    const text = Buffer.from(`[${"{},".repeat(300_000)}{"b":1,"a":2}]`)
    const document = new JsonDocument(0)
    expect(document.read(text)).toBeUndefined()
    expect(document.json(0).length).toBe(text.length)
    // The objects alone would take 17 MB.
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(4e6)
  })
})
