/** The rows of the guide's table: the calls that applications make, and the libraries that each is compared with. */
import type { shapes } from "./values.js"

/** The other libraries, by the headings of their columns. */
export const others = ["cache-manager", "bentocache", "Effect"] as const

export type Library = "effect-ghostdb" | "forSchema" | (typeof others)[number]

export interface Row {
  readonly label: string
  /** A `near` call is a hit in the process's own memory, and a `limit` is a call of a rate limiter. */
  readonly call: "hit" | "miss" | "near" | "limit"
  readonly shape: keyof typeof shapes
  readonly hasTags?: true
  /** The store makes a tag of each key. */
  readonly hasKeyTag?: true
  readonly sharesValues?: true
  readonly beside: ReadonlyArray<(typeof others)[number]>
}

/** Calls that wait for the server are measured with this many in flight. */
export const inFlightOf = ({ call }: Row): number => (call === "near" ? 1 : 64)

export const rows: ReadonlyArray<Row> = [
  { label: "hit of a record", call: "hit", shape: "record", beside: ["cache-manager", "bentocache"] },
  { label: "hit of a list", call: "hit", shape: "list", beside: ["cache-manager", "bentocache"] },
  { label: "hit with two tags", call: "hit", shape: "record", hasTags: true, beside: ["bentocache"] },
  { label: "hit with a tag from its key", call: "hit", shape: "record", hasKeyTag: true, beside: [] },
  { label: "miss of a record", call: "miss", shape: "record", beside: ["cache-manager", "bentocache"] },
  { label: "miss with two tags", call: "miss", shape: "record", hasTags: true, beside: ["bentocache"] },
  { label: "near hit of a record", call: "near", shape: "record", beside: others },
  { label: "near hit of a list", call: "near", shape: "list", beside: others },
  {
    label: "near hit of a list, with `shareValues`",
    call: "near",
    shape: "list",
    sharesValues: true,
    beside: ["Effect"]
  },
  { label: "rate limit", call: "limit", shape: "record", beside: ["Effect"] }
]
