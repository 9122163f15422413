import * as Option from "effect/Option"

/**
 * What a server hands out before a program loads a value from its source. The loaded value is stored with it: if the
 * key was written meanwhile, by whomever, the value may be an old one, and the server refuses it.
 */
export class Fence {
  /** Set when the server has refused the value: it is only for callers that began before the write. */
  isOutdated = false

  constructor(readonly text: string) {}
}

/**
 * What a node of this package says of a stamp that it lacks. `since`: it knows of all writes from then on, in
 * milliseconds since the epoch; NaN for other servers. `name`: another one whenever it may have lost a stamp.
 */
export const lackOf = (fence: Fence | undefined): { readonly since: number; readonly name: string } => {
  const text = fence?.text ?? ""
  return { since: Number.parseInt(text, 10), name: text.split("-")[3] ?? "" }
}

/** For a value whose server could not be asked before it was loaded: no server takes it. */
export const broken = (): Fence => new Fence("broken")

export const isBroken = ({ text }: Fence): boolean => text.endsWith("broken")

/** For a write that is refused as a loaded value would be. If it is carried out, it breaks the fences of others. */
export const forWrite = ({ text }: Fence): Fence => new Fence(`w${text}`)

export const isForWrite = (text: string): boolean => text.startsWith("w")

/** What a gateway answers a ping with, in place of a fence for all keys. */
export const byKey = "by key"

const prototype: object = Object.getPrototypeOf(Option.none())

// Not a member: whoever compares or prints a miss sees none.
const fences = new WeakMap<object, Fence>()

/** A miss that carries a fence. Equal to any other `None`. */
export const miss = (fence: Fence): Option.Option<never> => {
  const none: Option.Option<never> = Object.create(prototype)
  fences.set(none, fence)
  return none
}

/** The fence of a miss; undefined if the server gave none. */
export const of = (found: Option.Option<unknown>): Fence | undefined =>
  found._tag === "None" ? fences.get(found) : undefined

/** `Option.map` that keeps the fence of a miss. */
export const map = <A, B>(found: Option.Option<A>, f: (value: A) => B): Option.Option<B> =>
  found._tag === "None" ? missed(found) : Option.some(f(found.value))

/** A miss with its fence, for a value of any type. */
export const missed = (found: Option.None<unknown>): Option.Option<never> =>
  // It has no value, whatever its type says.
  found as Option.Option<never>
