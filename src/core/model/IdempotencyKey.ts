/**
 * A write carries an **idempotency key**, by which a server applies it once, and not after a later write of its key. On
 * the wire it is the member `Stamp`.
 *
 * A sender numbers its requests, and has one at a time in each **lane**, like a slot of an NFS session. For each lane,
 * the server keeps a **receipt**: the number and the outcome of the last request. So its memory grows with the writes
 * that are in flight at once, and not with their rate.
 *
 * | a request | the server |
 * | - | - |
 * | has its receipt's number | repeats the outcome |
 * | has a lower number | refuses it, since its sender has gone on |
 * | is late, and its key was written since it was sent | refuses it, since its caller may have left |
 * | is any other | applies it, and keeps the receipt |
 *
 * Where it cannot tell whether the key was written, a node refuses a late write, and Redis applies it.
 *
 * A refusal has the server's time. If the caller still waits, the sender corrects its idea of that clock and sends the
 * write again, so a wrong clock costs a round trip and no write. `core/backend/IdempotentWrite.ts` is the sender's
 * side, and `server/node/WriteReceipts.ts` and `redis/commands/Receipts.ts` are the two servers'.
 */

/** A request that a server can tell from its repeats: a write, or a count of a rate limit. */
export interface Numbered {
  /** A random name. */
  readonly sender: string
  /** It is higher for each new request, and the same for a repeat. */
  readonly serial: number
}

export interface IdempotencyKey extends Numbered {
  readonly lane: number
  /** When the request was sent, in milliseconds since 1970 on the server's clock, as far as the sender knows that. */
  readonly sentAt: number
  /** The request is late if it takes more than this many milliseconds. */
  readonly within: number
}

export const newSender = (): string => crypto.randomUUID().slice(-12)

export const isSender = (text: string): boolean => /^[\w-]{1,40}$/.test(text)

/** For how many milliseconds a server keeps the receipt of a write. */
export const keptFor = 60_000

/**
 * A client sends a `delete` before each `put` for servers whose `put` does not replace the old entry. That delete has
 * this text in place of an idempotency key, so that this package's nodes can skip it.
 */
export const beforePut = "before put"

export const encode = ({ lane, sender, sentAt, serial, within }: IdempotencyKey): string =>
  `${sender} ${lane} ${serial} ${Math.floor(sentAt)} ${Math.ceil(within)}`

export const decode = (text = ""): IdempotencyKey | undefined => {
  const parts = /^([\w-]{1,40}) (\d{1,15}) (\d{1,15}) (\S+) (\S+)/.exec(text)
  if (parts === null) return undefined
  const [sentAt, within] = [Number(parts[4]), Number(parts[5])]
  if (!Number.isFinite(sentAt + within)) return undefined
  return { sender: parts[1] ?? "", lane: Number(parts[2]), serial: Number(parts[3]), sentAt, within }
}
