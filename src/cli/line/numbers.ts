/** Finds numbers in JSON text that do not fit in a float64, the number type of the servers. Pure. */

/**
 * A form of a number's text that is the same for equal numbers: its digits without zeros at either end, and the power
 * of ten of the last digit.
 */
const canonical = (text: string): string => {
  const [mantissa = "", exponent = "0"] = text.toLowerCase().split("e")
  const sign = mantissa.startsWith("-") ? "-" : ""
  const [whole = "", fraction = ""] = mantissa.slice(sign.length).split(".")
  const digits = `${whole}${fraction}`
  // Loops, because a pattern for zeros at the end takes quadratic time.
  let start = 0
  while (digits[start] === "0") start++
  let end = digits.length
  while (end > start && digits[end - 1] === "0") end--
  return start === end ? "0" : `${sign}${digits.slice(start, end)}e${Number(exponent) + whole.length - end}`
}

/** The first number in a valid JSON text that would change when stored, and what it would become. */
export const firstInexact = (json: string): { readonly written: string; readonly stored: string } | undefined => {
  let inString = false
  // A pattern for whole strings would run out of stack for a long one.
  for (const [token] of json.matchAll(/"|\\.|-?\d[\d.eE+-]*/g)) {
    if (token === '"') inString = !inString
    if (inString || token === '"') continue
    const value = Number(token)
    if (!Number.isFinite(value)) return { written: token, stored: "null" }
    const stored = String(value)
    if (token !== stored && canonical(token) !== canonical(stored)) return { written: token, stored }
  }
  return undefined
}
