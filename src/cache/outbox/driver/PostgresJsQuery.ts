/**
 * Hooks a query of postgres.js, so that it goes through a `Sender`. Such a query is a promise that is sent only when
 * somebody awaits it, and until then it may become a fragment of another query. So it is not wrapped: it stays the
 * driver's object, and gets methods of its own that shadow the methods of its class.
 */
import * as Predicate from "effect/Predicate"
import * as Callers from "./Callers.js"
import type { Sender, Statement } from "./Connection.js"
import * as Steps from "./Steps.js"

type Method = (...parts: Array<unknown>) => unknown

/** The parts that a query was written from. As in a tagged template, `values` go between the `strings`. */
export interface Source {
  readonly strings: ReadonlyArray<string> | undefined
  readonly values: ReadonlyArray<unknown>
  /** Whether the text has its placeholders already, as the text of `unsafe` does. */
  readonly isPlain: boolean
}

/** The `Source` of each query, and of helpers such as `sql(name)`, since any of them may be put into another query. */
const sources = /* @__PURE__ */ new WeakMap<object, Source>()

export const remember = <A extends object>(made: A, source: Source): A => {
  sources.set(made, source)
  return made
}

/**
 * Rebuilds a query's text, closely enough to tell whether it writes, and appends its values to `parameters`. A helper
 * such as `sql(row)` stays one placeholder. Returns undefined if the text of a fragment is unknown.
 */
const textOf = ({ isPlain, strings, values }: Source, parameters: Array<unknown>): string | undefined => {
  if (strings === undefined) return undefined
  if (isPlain) {
    for (const value of values) parameters.push(value)
    return strings[0]
  }
  const partOf = (value: unknown): string | undefined => {
    const source = sources.get(Object(value))
    if (source !== undefined) return textOf(source, parameters)
    if (Array.isArray(value) && value[0] instanceof Promise) return joined(value.map(partOf))
    return value instanceof Promise ? undefined : `$${parameters.push(value)}`
  }
  return joined(strings.flatMap((string, at) => (at === 0 ? [string] : [partOf(values[at - 1]), string])))
}

const joined = (parts: ReadonlyArray<string | undefined>) => (parts.includes(undefined) ? undefined : parts.join(" "))

/** Joins the queries of a batch into one `Source` with several statements. */
export const sourceOfBatch = (queries: ReadonlyArray<unknown>): Source => ({
  strings: ["", ...queries.map(() => "\n;")],
  values: queries,
  isPlain: false
})

/**
 * Reads from a query's `result` the text that postgres.js sent for the template, which is available nowhere else. If
 * the statement has a different number of parameters than `parameters`, they are all reported as null.
 */
const sentOf = (result: unknown, parameters: ReadonlyArray<unknown>) => {
  const { string, types } = Object(Object(result).statement)
  if (typeof string !== "string" || !Array.isArray(types)) return undefined
  return { text: string, parameters: types.length === parameters.length ? parameters : types.map(() => null) }
}

export const follow = (query: object, source: Source, sender: Sender): object => {
  const inherited = (name: string, parts: ReadonlyArray<unknown>): unknown =>
    Reflect.apply(Reflect.get(Object.getPrototypeOf(query), name), query, parts)
  const read = () => {
    const parameters: Array<unknown> = []
    return { text: textOf(source, parameters), parameters }
  }

  let sent: Promise<unknown> | undefined
  const send = (first?: () => void): Promise<unknown> => {
    if (sent !== undefined) {
      first?.()
      return sent
    }
    const run = () => {
      first?.()
      return new Promise((resolve, reject) => inherited("then", [resolve, reject]))
    }
    const written = read()
    const report = source.isPlain ? undefined : Callers.reporter()
    if (report === undefined) sent = sender.send(written, run)
    else {
      const statement: Statement = { text: written.text, parameters: undefined }
      let result: unknown
      const keep = (value: unknown) => {
        result = value
        return value
      }
      sent = sender
        .send(statement, () => run().then(keep))
        .finally(() => {
          const { parameters, text } = sentOf(result, written.parameters) ?? written
          report(Steps.of(text), parameters)
        })
    }
    return sent
  }

  /** Removes the hook's methods, so that the driver alone handles the query from here on. */
  const pass = () => {
    for (const name of Object.keys(methods)) Reflect.deleteProperty(query, name)
    if (sent === undefined) sender.pass(read(), () => {})
  }
  const passing =
    (name: string): Method =>
    (...parts) => {
      pass()
      return inherited(name, parts)
    }
  const starting = (first?: () => void) => {
    void send(first)
    return query
  }
  const methods: Readonly<Record<string, (...parts: Array<never>) => unknown>> = {
    // biome-ignore lint/suspicious/noThenProperty: the query is a promise already
    then: (onValue, onError) => send().then(onValue, onError),
    catch: (onError) => send().catch(onError),
    finally: (onEnd) => send().finally(onEnd),
    execute: () => starting(),
    forEach: (...parts) => starting(() => inherited("forEach", parts)),
    cursor: (...parts) => (parts.some(Predicate.isFunction) ? inherited("cursor", parts) : passing("cursor")(...parts)),
    readable: passing("readable"),
    writable: passing("writable")
  }
  for (const [name, value] of Object.entries(methods)) {
    Object.defineProperty(query, name, { value, configurable: true, writable: true })
  }
  return remember(query, source)
}
