/** The page's section for entries: it looks a key up, writes it, expires a tag and clears a store. */
import type { KeyLookup, ShownEntry, Written } from "../wire.ts"
import { byId, type Child, element } from "./dom.ts"
import { confirmed, field, messageOf, onSubmit, post, typed } from "./forms.ts"

/**
 * Posts a request with the namespace that the user has typed, and shows the reply, as `show` renders it, or the error.
 */
const answer = async <A>(path: string, body: object, show: (reply: A) => ReadonlyArray<Child>): Promise<void> => {
  const shown = await post<A>(path, { ...body, namespace: typed("key", "namespace") }).then(show, (error) => [
    element("p", "dead", messageOf(error))
  ])
  byId("answer").replaceChildren(...shown)
}

const colours = { fresh: "live", stale: "slow", ended: "dead", unconfirmed: "" }

const entryList = ({ lines, state }: ShownEntry): HTMLElement =>
  element(
    "dl",
    "entry",
    ...lines.flatMap(([name, text]) => [
      element("dt", "", name),
      element(
        "dd",
        name === "state" ? colours[state] : "",
        name === "value" || name === "failure" ? element("pre", "", text) : text
      )
    ])
  )

const showLookup = ({ entries, found, isEnvelope, value, where }: KeyLookup): ReadonlyArray<Child> => {
  const isValid = entries.some(({ state }) => state !== "ended")
  const verdict = !found ? "Not found" : isValid ? "Found" : "A miss for its store, though still stored"
  return [
    element("p", "", `${verdict} ${where}`),
    ...entries.map(entryList),
    ...(isEnvelope
      ? [element("details", "", element("summary", "", "As it is stored"), element("pre", "", value))]
      : [])
  ]
}

/** Sends a write or an invalidation, and shows its result. `what` is the key, tag or store that the request names. */
const write = (path: string, what: string | undefined, body: object): Promise<void> =>
  answer<Written>(path, body, ({ note, result }) => [
    element("p", note ? "slow" : "", what === undefined ? result : `${JSON.stringify(what)}: ${result}`),
    ...(note ? [element("p", "", `${note}.`)] : [])
  ])

/**
 * Expires a tag or clears a store. It asks for confirmation first, because the namespace comes from the form for keys,
 * and an empty namespace means all namespaces.
 */
const invalidate = async (path: string, name: "tag" | "store", verb: string): Promise<void> => {
  const [what, namespace] = [typed(path, name), typed("key", "namespace")]
  const scope = namespace === "" ? "in every namespace" : `in the namespace ${JSON.stringify(namespace)}`
  if (await confirmed(`${verb} the ${name} ${JSON.stringify(what)} ${scope}?`))
    await write(path, what, { [name]: what })
}

export const followForms = (): void => {
  const key = () => typed("key", "key")
  onSubmit("key", () => answer("lookup", { key: key() }, showLookup))
  onSubmit("write", () =>
    write("put", key(), { key: key(), value: field("write", "value"), ttl: field("write", "ttl") })
  )
  onSubmit("expire", () => invalidate("expire", "tag", "Expire"))
  onSubmit("clear", () => invalidate("clear", "store", "Clear"))
  byId("delete").addEventListener("click", () => void write("delete", key(), { key: key() }))
  byId("flush").addEventListener("click", async () => {
    if (await confirmed("Remove all entries, of all stores and namespaces?")) await write("flush", undefined, {})
  })
}
