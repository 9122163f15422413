import { expect, it } from "vitest"
import * as Ledger from "../../../src/core/model/Ledger.ts"

const of = (eras: Record<string, number>): Ledger.Ledger => new Map(Object.entries(eras))

it("merges copies in any order", () => {
  const [one, other] = [of({ a: 5, b: 9, c: 2 }), of({ a: 7, "*": 3 })]
  for (const merged of [Ledger.merge(one, other), Ledger.merge(other, one)])
    expect(Object.fromEntries(merged)).toEqual({ "*": 3, a: 7, b: 9 })
})

it("begins a fault epoch after all others, whatever the clock says", () => {
  const eras = [0, 500_000].map((now) => Ledger.advance(of({ a: 100 }), ["b"], now).get("b"))
  expect(eras).toEqual([101, 500])
})

it("stays small, and forgets no fault", () => {
  let ledger = Ledger.empty
  for (let fault = 1; fault <= 100; fault++) ledger = Ledger.advance(ledger, [`scope ${fault}`], 0)
  expect([ledger.size, ledger.get(Ledger.everything), ledger.get("scope 85")]).toEqual([17, 84, 85])
})

it("reads what it has stored, and takes other JSON for an empty copy", () => {
  const copy = { ledger: of({ a: 1 }), holder: "me" }
  expect(Ledger.toJson(copy)).toEqual({ eras: { a: 1 }, holder: "me" })
  expect(Ledger.fromJson(Ledger.toJson(copy))).toEqual(copy)
  for (const json of [null, [], "text", { eras: { a: "1", b: 1e300 }, holder: 1 }])
    expect(Ledger.fromJson(json)).toEqual({ ledger: Ledger.empty, holder: "" })
})
