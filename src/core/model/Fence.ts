/**
 * A fence is what a server hands out before a program loads a value, like a lease in memcached. The program sends it
 * back with the loaded value. If the key was written in between, the value may be old, and the server refuses it.
 */
export interface Fence {
  /** Only the server that made the fence reads this text. */
  readonly text: string
}

/** This fence stands in when the server could not be asked before the load. No server with fences accepts it. */
export const broken: Fence = { text: "broken" }

export const isBroken = ({ text }: Fence): boolean => text.endsWith("broken")

/** A node treats a put with such a fence as a write: if it is carried out, it breaks the fences of other loads. */
export const forWrite = ({ text }: Fence): Fence => ({ text: `w${text}` })

export const isForWrite = (text: string): boolean => text.startsWith("w")

/** A `get` that carries a fence asks only whether that still holds. It is answered by a miss with this text if so. */
export const stillHolds = "holds"

/** A gateway answers a ping with this text, because it has a fence for each key and none for all. */
export const byKey = "by key"

/** Tells the node that has made a fence from all others, and from itself before a restart. All gateways give the same. */
export const issuerOf = (text: string | undefined): string | undefined => text?.split("-")[1] ?? text

/**
 * A node that has no version of a tag says in its fence whether it may have lost one. It knows of all writes `since`
 * that time, in milliseconds since 1970, and it changes the `epoch` whenever it may have lost a version. Other servers
 * say neither, which gives undefined.
 */
export const epochOf = (fence: Fence | undefined): { readonly since: number; readonly epoch: string } | undefined => {
  const text = fence?.text ?? ""
  const since = Number.parseInt(text, 10)
  return Number.isNaN(since) ? undefined : { since, epoch: text.split("-")[3] ?? "" }
}
