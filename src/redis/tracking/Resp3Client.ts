/** Speaks RESP3 on the tracking connection: it sends commands, and tells their replies from the reports of writes. */

import type { Socket } from "node:net"
import * as KeyNames from "../connection/KeyNames.ts"
import { type Reply, reader } from "./Resp3.ts"

export interface Resp3Client {
  readonly send: (args: ReadonlyArray<string>, onReply: (reply: Reply) => void) => void
  /** Whether all commands are answered. */
  readonly isIdle: () => boolean
  /** Runs a function as soon as that is so. It replaces a function that is still waiting. */
  readonly whenIdle: (run: () => void) => void
}

/** `onKeys` gets the keys of each report without the prefix, or undefined if all were written. */
export const make = (
  socket: Socket,
  prefix: string,
  onKeys: (keys: ReadonlyArray<string> | undefined) => void
): Resp3Client => {
  /** The callbacks that wait for replies, in the order of their commands. */
  const waiting: Array<(reply: Reply) => void> = []
  let onIdle: (() => void) | undefined
  const isIdle = () => waiting.length === 0
  const whenIdle = (run: (() => void) | undefined) => {
    onIdle = isIdle() ? undefined : run
    if (isIdle()) run?.()
  }
  const read = reader((reply, isPushed) => {
    const [kind, keys] = isPushed && Array.isArray(reply) ? reply : []
    // After a `FLUSHALL`, the message has no list of keys.
    if (kind === "invalidate")
      onKeys(Array.isArray(keys) ? keys.map((key) => KeyNames.keyOf(prefix, String(key))) : undefined)
    // Only `SUBSCRIBE` is answered by a pushed message. Others, such as what somebody publishes, answer nothing.
    else if (!isPushed || kind === "subscribe") waiting.shift()?.(reply)
  })
  socket.on("data", (bytes: Buffer) => {
    try {
      read(bytes)
      whenIdle(onIdle)
    } catch (error) {
      socket.destroy(error instanceof Error ? error : undefined)
    }
  })
  const send: Resp3Client["send"] = (args, onReply) => {
    waiting.push(onReply)
    const parts = args.map((arg) => `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`)
    socket.write(`*${args.length}\r\n${parts.join("")}`)
  }
  return { send, isIdle, whenIdle }
}
