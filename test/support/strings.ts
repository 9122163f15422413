/** Arbitrary strings that fast-check does not name. */
import * as fc from "fast-check"

/** Strings of any UTF-16 code units, lone surrogates included. */
export const anyUnits = fc.string({ unit: fc.nat(0xffff).map((unit) => String.fromCharCode(unit)) })
