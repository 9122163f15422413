/** Rules for an `HttpApi`. An endpoint is a chain of methods in Effect 3, and takes an object of options in Effect 4. */
import ts from "typescript"
import type { Context } from "./Rewrite.js"

/** For each method of an endpoint in Effect 3, the option that replaces it in Effect 4. */
const options: ReadonlyMap<string, string> = new Map([
  ["setPath", "params"],
  ["setUrlParams", "query"],
  ["setPayload", "payload"],
  ["addSuccess", "success"],
  ["addError", "error"]
])

/** The properties of a handler's request that Effect 4 has renamed, from the old name to the new. */
const parts: ReadonlyMap<string, string> = new Map([
  ["path", "params"],
  ["urlParams", "query"]
])

type MethodCall = ts.CallExpression & { readonly expression: ts.PropertyAccessExpression }

const isMethodCall = (node: ts.Node): node is MethodCall =>
  ts.isCallExpression(node) && ts.isPropertyAccessExpression(node.expression)

/**
 * The calls of a method chain such as `HttpApiEndpoint.get(…).setPath(…)`, in source order. Undefined if the chain does
 * not begin with a member of `HttpApiEndpoint`.
 */
const chainOf = (node: ts.Node, cx: Context): ReadonlyArray<MethodCall> | undefined => {
  if (!isMethodCall(node)) return undefined
  if (cx.targetOf(node.expression)?.module === "@effect/platform/HttpApiEndpoint") return [node]
  const before = chainOf(node.expression.expression, cx)
  return before && [...before, node]
}

/**
 * The code of the schema that is passed to a method such as `addSuccess`. A second argument `{ status }` becomes
 * `HttpApiSchema.status` on that schema.
 */
const schemaOf = (call: MethodCall, cx: Context): string => {
  const [schema, annotations] = call.arguments.map(cx.text)
  if (schema === undefined) return cx.fail(call, "no schema")
  if (annotations === undefined) return schema
  const [, status] = /^\{ status: (\d+) \}$/.exec(annotations) ?? []
  if (status === undefined) return cx.fail(call, "no rule for other annotations than a status")
  return `${schema}.pipe(${cx.namespace("effect/http-api/HttpApiSchema")}.status(${status}))`
}

const endpoint = (start: MethodCall, methods: ReadonlyArray<MethodCall>, cx: Context): string => {
  const given = new Map<string, string>()
  for (const call of methods) {
    const { text } = call.expression.name
    const option = options.get(text)
    if (option === undefined) cx.fail(call, `no rule for an endpoint's ${text}`)
    else if (given.has(option)) cx.fail(call, `no rule for a second ${text}`)
    else given.set(option, schemaOf(call, cx))
  }
  const source = start.getSourceFile()
  const margin = /^ */.exec(source.text.slice(source.text.lastIndexOf("\n", start.getStart()) + 1))?.[0]
  const entries = [...given].map(([option, schema]) => `${option}: ${schema}`)
  const object =
    entries.length === 1 ? `{ ${entries[0]} }` : `{\n${margin}  ${entries.join(`,\n${margin}  `)}\n${margin}}`
  return `${cx.text(start.expression)}(${[...start.arguments.map(cx.text), object].join(", ")})`
}

/** Whether a binding element destructures a handler's request, as `path` does in `.handle("get", ({ path }) => …)`. */
const isOfHandler = ({ parent: { parent: parameter } }: ts.BindingElement): boolean => {
  const call = parameter.parent.parent
  return ts.isParameter(parameter) && isMethodCall(call) && call.expression.name.text === "handle"
}

/** The text of a node for Effect 4, or undefined if no rule for an `HttpApi` applies to it. */
export const rewritten = (node: ts.Node, cx: Context): string | undefined => {
  if (ts.isBindingElement(node) && isOfHandler(node)) {
    const part = parts.get((node.propertyName ?? node.name).getText())
    return part && `${part}: ${cx.text(node.name)}`
  }
  const [start, ...methods] = chainOf(node, cx) ?? []
  return start === undefined || methods.length === 0 ? undefined : endpoint(start, methods, cx)
}
