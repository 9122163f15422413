/**
 * A fence is what a server hands out before a program loads a value, like a lease in memcached. The program sends it
 * back with the loaded value. If the key was written in between, the value may be old, and the server refuses it. The
 * fence is then **void**, and until then it **holds**.
 *
 * A node's fence is the text `SINCE-RUN-COUNT`, such as `1700000000000-9f0c11aa-42`: a time, an id of the node's run,
 * and the number of its last write. Some misses add `-EPOCH` ({@link epochOf}). The client adds flags, which tell the
 * server what kind of write carries the fence. With all optional parts, the format is:
 *
 *     [w][k or l]SINCE-RUN-COUNT[-EPOCH][-PURPOSE]
 *
 * `w` is {@link forWrite}, `k` is {@link keepingVersion}, and `l` is {@link asWatch}. Only a fence with `w` has a
 * {@link Purpose}. A **gateway**, a server in front of another back end such as Redis, passes on that back end's
 * fences.
 */
export interface Fence {
  /** Only the server that made the fence reads this text. */
  readonly text: string
}

/** This fence stands in when the server could not be asked before the load. No server with fences accepts it. */
export const broken: Fence = { text: "broken" }

export const isBroken = ({ text }: Fence): boolean => text.endsWith("broken")

/**
 * Flags a fence as belonging to an explicit write, such as `refresh`, rather than to a load after a miss. If a node
 * carries out a put with it, that voids the fences of other loads.
 */
export const forWrite = ({ text }: Fence): Fence => ({ text: `w${text}` })

export const isForWrite = (text: string): boolean => text.startsWith("w")

/**
 * Flags a write that leaves the cached values which were computed from its key valid. Other writes end those values, by
 * removing a small entry beside the key, its **version**.
 */
export const keepingVersion = ({ text }: Fence): Fence => ({ text: `k${text}` })

/** The flag of {@link keepingVersion} alone, for a write that has no fence. */
export const onlyKeepingVersion: Fence = { text: "k" }

export const keepsVersion = (text: string): boolean => /^w*k/.test(text)

/**
 * Says whether a write with a fence counts as a put, which matters after an outage. Say that a client cannot reach a
 * key's node, and removes the key on another node. The first node later repeats that removal, but keeps a value that
 * was put after it. It keeps no value that was stored with a fence, which it takes for a loaded one.
 *
 * - `given`: the value is a user's, as in an `add` over an expired entry. It is kept as if it had been put.
 * - `sparing`: the write is a removal that ends only loaded values. It keeps a put value, however early that was put.
 */
export type Purpose = "given" | "sparing"

/** Adds a purpose to a node's fence. A gateway's fence takes none. */
export const withPurpose = ({ text }: Fence, purpose: Purpose): Fence => ({ text: `${text}-${purpose}` })

export const hasPurpose = (text: string, purpose: Purpose): boolean => isForWrite(text) && text.endsWith(purpose)

/**
 * Flags a node's fence as a **watch**, which only a `put` or an `add` without a fence voids. A removal that carries the
 * watch thus ends a value that was loaded meanwhile, but is refused if one was put.
 */
export const asWatch = (text: string): string => `l${text}`

export const isWatch = (text: string): boolean => /^w*l/.test(text)

/** A `get` that carries a fence asks only whether the fence still holds. If so, the answer is a miss with this text. */
export const stillHolds = "holds"

/** A gateway answers a ping with this text in place of a fence, because it has fences only for single keys. */
export const byKey = "by key"

/**
 * Identifies the node that has made a fence. The result differs between nodes, and after a node's restart. All gateways
 * give the same result.
 */
export const issuerOf = (text: string | undefined): string | undefined => text?.split("-")[1] ?? text

/**
 * Parses the fence that came with the miss of a tag version (the small entry that records a tag's expiry), to tell
 * whether the node may have lost that version. `since` is the time, in milliseconds since 1970, from which the node
 * knows of all writes. `epoch` changes whenever the node may have lost a version. The fences of other servers have
 * neither, and give undefined.
 */
export const epochOf = (fence: Fence | undefined): { readonly since: number; readonly epoch: string } | undefined => {
  const text = fence?.text ?? ""
  const since = Number.parseInt(text, 10)
  return Number.isNaN(since) ? undefined : { since, epoch: text.split("-")[3] ?? "" }
}
