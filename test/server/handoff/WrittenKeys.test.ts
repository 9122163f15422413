import { describe, expect, it } from "@effect/vitest"
import { fallbackPrefix } from "../../../src/server/handoff/FallbackTerms.ts"
import { KeyFilter } from "../../../src/server/handoff/KeyFilter.ts"
import { maxCharacters, WrittenKeys } from "../../../src/server/handoff/WrittenKeys.ts"

const keysOf = (start: string, length: number) => Array.from({ length }, (_, i) => start + i)

const writtenOf = (keys: ReadonlyArray<string>) => {
  const written = new WrittenKeys()
  for (const key of keys) written.add(key, 0)
  return written
}

const has = ({ filter, listed }: WrittenKeys, key: string) =>
  listed === null || listed.has(key) || filter?.mayHave(key) === true

describe("the keys that were written for an absent owner", () => {
  it("stay in bounded memory and are all found, with 3 % of others among half a million", () => {
    const keys = keysOf("user:", 500_000)
    const written = writtenOf(keys)
    expect(written.size).toBeLessThan(maxCharacters / 4)
    const filter = KeyFilter.decode(written.filter?.encode())!
    expect(keys.every((key) => filter.mayHave(key))).toBe(true)
    expect(keysOf("order:", 20_000).filter((key) => filter.mayHave(key)).length / 20_000).toBeCloseTo(0.03, 2)
  })

  it("list tag versions and the mark for other nodes' entries, before and after the list overflows", () => {
    const [before, after] = ["\u0001tag:before", "\u0001prefix:after"]
    const written = writtenOf([before, ...keysOf("k".repeat(1000), 5000), after, fallbackPrefix])
    expect(new Set(written.listed?.keys())).toEqual(new Set([before, after, fallbackPrefix]))
  })

  it("are treated as all keys if the tag versions alone overflow the list", () => {
    expect(writtenOf(keysOf(`\u0001tag:${"k".repeat(1000)}`, 5000)).listed).toBeNull()
  })

  it("lose no key when two are joined, whichever has a filter", () => {
    const [few, many, more] = [keysOf("few:", 3), keysOf("a".repeat(1000), 4200), keysOf("b".repeat(1000), 4200)]
    for (const [one, other] of [
      [few, many],
      [many, few],
      [many, more]
    ] as const) {
      const joined = writtenOf(one)
      joined.addAll(writtenOf(other))
      expect([...one, ...other].every((key) => has(joined, key))).toBe(true)
      expect(has(joined, "another")).toBe(false)
    }
  })
})

it("a filter of another size or form is not read", () => {
  const text = new KeyFilter().encode()
  for (const wrong of [undefined, 1, "", text.slice(4), `${text.slice(4)}!!!!`]) {
    expect(KeyFilter.decode(wrong)).toBeUndefined()
  }
})
