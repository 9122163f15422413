/**
 * Marks the calls that give a module's constants and classes their values as pure, so that a bundler drops those that a
 * program does not use. It would otherwise keep each `Effect.fnUntraced(…)`, with all that the function imports.
 * A call that stands as a statement is left alone.
 */
import type { Rolldown } from "tsdown"

/** A node of the syntax tree, or a list of them. */
interface Syntax {
  readonly type?: string
  readonly start?: number
}

/** The nodes whose calls are statements, or are not made when the module loads. */
const skipped = /Statement$|Function|^StaticBlock$/

const callsIn = (node: Syntax): ReadonlyArray<number> => {
  const { start = 0, type = "" } = node
  if (skipped.test(type) || (type === "PropertyDefinition" && !("static" in node && node.static))) return []
  const inner = Object.values(node).flatMap((child) => (child instanceof Object ? callsIn(child) : []))
  return type === "CallExpression" || type === "NewExpression" ? [start, ...inner] : inner
}

export const pureCalls: Rolldown.Plugin = {
  name: "pure-calls",
  transform: {
    filter: { id: /(?<!\.d)\.ts$/ },
    handler(code) {
      // The calls of a chain begin at the same place, and one mark covers them.
      const starts = [...new Set(callsIn(this.parse(code, { lang: "ts" })))].sort((one, other) => one - other)
      return [0, ...starts].map((start, at) => code.slice(start, starts[at])).join("/* @__PURE__ */ ")
    }
  }
}
