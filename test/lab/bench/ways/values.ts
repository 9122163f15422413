/** The values of the table of ways: a short profile, and a thread of 200 messages. */
import { type Effect, Schema } from "effect"

const Profile = Schema.Struct({ id: Schema.Number, login: Schema.String, isAdmin: Schema.Boolean, seenAt: Schema.Date })

const Message = Schema.Struct({
  id: Schema.String,
  author: Profile,
  text: Schema.String,
  replyTo: Schema.NullOr(Schema.String),
  labels: Schema.Array(Schema.String)
})

const profileOf = (id: number) => ({ id, login: `user-${id}`, isAdmin: id % 7 === 0, seenAt: new Date(1.8e12 + id) })

const thread = Array.from({ length: 200 }, (_, at) => ({
  id: `m-${at}`,
  author: profileOf(at % 9),
  text: `Größe ${at}: "the parcel" left on time. `.repeat(1 + (at % 5)),
  replyTo: at % 3 === 0 ? null : `m-${at - 1}`,
  labels: ["inbox", "work", "late"].slice(at % 4)
}))

const sized = (ofValue: Schema.Top, value: unknown, rows: number) => {
  // The ways need no type of their value, so both sizes get the same one.
  const schema = ofValue as Schema.Codec<object, unknown>
  const codec = Schema.toCodecJson(schema)
  const [encode, decode] = [Schema.encodeUnknownSync(codec), Schema.decodeUnknownSync(codec)]
  return { schema, value: value as object, rows, encode, decode, json: encode(value) }
}

/** `rows` is the size of a query's result. */
export const sizes = { small: sized(Profile, profileOf(1), 1), large: sized(Schema.Array(Message), thread, 200) }

export type Size = (typeof sizes)["small"]

/** A way to read or write, and the bare operation that does its work without any guarantee. `at` counts the calls. */
export interface Way {
  readonly own: (at: number) => Effect.Effect<unknown, unknown, unknown>
  /** It gives a value, a promise or an effect. */
  readonly bare: (at: number) => unknown
  /** Runs before each round, for the calls from 0 to `keys`. The round must then make no load. */
  readonly fill?: Way["own"]
}

/** The number of keys that hits go through. */
export const keys = 32

export const loads = { count: 0 }

/** Counts a load, and gives its value. */
export const loaded = <A>(value: A): A => {
  loads.count++
  return value
}
