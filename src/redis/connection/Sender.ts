/** Sends commands by `ioredis`: those of one turn of the event loop in one write, and its gets in one `MGET`. */
import { type Cluster, Command, type Redis } from "ioredis"
import type { Fault } from "../../model/GhostDBError.js"
import { faultOf, isPassing, lacksCommand, refusalOf } from "./Faults.js"

/** Called once, later than the command is sent, with the reply or the reason why there is none. */
export type OnReply = (fault: Fault | undefined, reply: unknown) => void

export const isCluster = (client: Redis | Cluster): client is Cluster => client.isCluster

const ended: OnReply = () => {}

/** An `MGET` has at most this many keys, because the server serves nobody else meanwhile. */
const maxGets = 128

/**
 * The target of a moving slot sends a command back unless `ASKING` came first. The detail begins with `ASK`, not with
 * `NOPERM`, because the command itself is allowed, and is served once the slot has moved.
 */
const sentBack: Fault = {
  reason: "BadReply",
  detail: "ASK: the servers redirect the command to each other: while a slot moves, the user needs the right +asking"
}

const isSentBack = ({ message }: Error): boolean => /^Too many Cluster redirections.* (ASK|MOVED) \d/.test(message)

/**
 * Joins the texts for a server, as the stream that `sendCommand` takes. A write of many pieces costs a `putMany` a
 * tenth more CPU time, and a `pipeline()` of `ioredis` costs every `put` over half as much again.
 */
class Joined {
  readonly isPipeline = true
  readonly destination: { readonly redis: Redis }
  private text = ""

  constructor(redis: Redis) {
    this.destination = { redis }
  }

  write(data: string | Buffer): void {
    if (typeof data === "string") {
      this.text += data
      return
    }
    this.flush()
    this.destination.redis.stream.write(data)
  }

  flush(): void {
    if (this.text === "") return
    this.destination.redis.stream.write(this.text)
    this.text = ""
  }
}

/** The connected servers that take writes. */
const connectedTo = (client: Redis | Cluster): ReadonlyArray<Redis> =>
  isCluster(client) ? client.nodes("master") : [client]

/** Passes on what an `MGET` says of one key. A proxy that sends a `GET` for each key puts errors among the values. */
const answer = (key: string, fault: Fault | undefined, value: unknown, onReply: OnReply): void => {
  const own: Fault | undefined =
    value instanceof Error ? { reason: "BadReply", detail: refusalOf(value, [key]) } : fault
  if (own === undefined) onReply(undefined, value)
  // A claim is a list, and must be a miss, as it is for a server's own `MGET`.
  else if (own.detail.startsWith("WRONGTYPE")) onReply(undefined, null)
  else onReply(own, undefined)
}

/** Whether a refusal of many keys may be due to some of them, such as one outside the user's rights. */
const mayConcernSome = (fault: Fault): boolean =>
  fault.reason === "BadReply" && !isPassing(fault) && !lacksCommand(fault)

/** Sends commands. `otherwise` is the reason of failures that have none of their own. */
export const sender = (client: Redis | Cluster, otherwise: () => Fault) => {
  let isInTurn = false
  /** The commands of one turn of the event loop go out in one write, which saves system calls. */
  const startTurn = () => {
    isInTurn = true
    const streams = connectedTo(client).flatMap(({ stream }) => (stream === undefined ? [] : [stream]))
    for (const stream of streams) stream.cork()
    process.nextTick(() => {
      isInTurn = false
      postGets()
      joined?.flush()
      for (const stream of streams) stream.uncork()
    })
  }
  const joined = isCluster(client) ? undefined : new Joined(client)

  const post = (to: Redis | Cluster, name: string, args: Array<string | Buffer>, onReply: OnReply) => {
    if (!isInTurn) startTurn()
    const command = new Command(name, args, { replyEncoding: "utf8" }, (error, reply) => {
      if (error == null) onReply(undefined, reply)
      else onReply(isSentBack(error) ? sentBack : faultOf(error, otherwise()), undefined)
    })
    try {
      to.sendCommand(command, joined)
    } catch (error) {
      // Gets and retries are sent from callbacks, where a throw would end the process. A client of ioredis 6 throws if
      // this package imports version 5.
      const fault: Fault = { reason: "BadReply", detail: `ioredis cannot send the command: ${String(error)}` }
      setImmediate(onReply, fault, undefined)
    }
  }

  const mget = (keys: Array<string>, getters: Array<OnReply>) =>
    post(client, "mget", keys, (fault, values) => {
      const isSplit = fault !== undefined && keys.length > 1 && mayConcernSome(fault)
      keys.forEach((key, i) => {
        const onReply = getters[i] ?? ended
        if (isSplit) mget([key], [onReply])
        else answer(key, fault, Array.isArray(values) ? values[i] : undefined, onReply)
      })
      // V8 may have taken the array for long-lived, and then it would keep them all until the next full garbage
      // collection.
      getters.fill(ended)
    })

  /** The gets of a turn wait here, because one request for all of them is a fraction of the work. */
  let keys: Array<string> = []
  let getters: Array<OnReply> = []
  const postGets = () => {
    if (keys.length === 0) return
    mget(keys, getters)
    keys = []
    getters = []
  }
  const get = (key: string, onReply: OnReply) => {
    // A Cluster would need a request for each slot.
    if (isCluster(client)) return mget([key], [onReply])
    if (!isInTurn) startTurn()
    keys.push(key)
    getters.push(onReply)
    if (keys.length === maxGets) postGets()
  }
  return { get, post, flush: () => joined?.flush() }
}
