/**
 * A real Redis that goes by a program's virtual time. Every command is carried out by the server, and only its times are
 * translated: an expiry is stored as a date in the far future, and a script removes the keys whose time has come.
 */
import { createHash } from "node:crypto"
import * as Net from "node:net"
import { epoch } from "../simulation/Process.ts"

/** A command and its arguments, as texts of bytes. */
export type Command = ReadonlyArray<string>

/** A program's time 0 on the server. */
const far = 9_000_000_000_000

/** Comes before each script, and gives it a `redis` that knows the time from the last argument. */
const prelude = `
local now = tonumber(table.remove(ARGV))
local real = redis
local function at(millis) return string.format('%.0f', ${far} + now + millis) end
local function timed(call)
  return function(...)
    local args = {...}
    local name = string.upper(args[1])
    if name == 'TIME' then
      return { string.format('%.0f', math.floor((${epoch} + now) / 1000)), string.format('%.0f', now % 1000 * 1000) }
    elseif name == 'PTTL' or name == 'TTL' then
      local left = call('PEXPIRETIME', args[2])
      if left < 0 then return left end
      return math.ceil((left - ${far} - now) / (name == 'TTL' and 1000 or 1))
    elseif name == 'PEXPIRE' or name == 'EXPIRE' then
      args[1], args[3] = 'PEXPIREAT', at(args[3] * (name == 'EXPIRE' and 1000 or 1))
    elseif name == 'SET' or name == 'GETEX' then
      for i = name == 'SET' and 4 or 3, #args do
        local unit = string.upper(args[i])
        if unit == 'EX' or unit == 'PX' then args[i], args[i + 1] = 'PXAT', at(args[i + 1] * (unit == 'EX' and 1000 or 1)) end
      end
    end
    return call(unpack(args))
  end
end
local redis = { call = timed(real.call), pcall = timed(real.pcall), sha1hex = real.sha1hex, error_reply = real.error_reply, status_reply = real.status_reply }
`

const timedCommands = new Set(["set", "getex", "pttl", "ttl", "pexpire", "expire", "time"])

/** The scripts that clients have sent, by their hashes. */
export class Scripts {
  private readonly texts = new Map<string, string>()

  /** The command that does at this time what a client asks for. */
  translate(command: Command, now: number): Command {
    const [name = "", first = "", ...rest] = command
    const time = `${Math.floor(now)}`
    switch (name.toLowerCase()) {
      case "eval":
        this.texts.set(createHash("sha1").update(first, "latin1").digest("hex"), first)
        return ["eval", prelude + first, ...rest, time]
      case "evalsha": {
        const text = this.texts.get(first)
        return text === undefined ? command : ["eval", prelude + text, ...rest, time]
      }
      default:
        return timedCommands.has(name.toLowerCase())
          ? ["eval", `${prelude}return redis.call(unpack(ARGV))`, "0", ...command, time]
          : command
    }
  }
}

/** Removes what has expired. It answers 1 if there was something, and otherwise 0. */
export const sweep = (now: number): Command => [
  "eval",
  `local any = 0
  for _, key in ipairs(redis.call('KEYS', '*')) do
    local ends = redis.call('PEXPIRETIME', key)
    if ends >= 0 and ends <= tonumber(ARGV[1]) then any = redis.call('DEL', key) end
  end
  return any`,
  "0",
  `${far + Math.floor(now)}`
]

const encode = (command: Command) =>
  `*${command.length}\r\n${command.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`

/** The whole commands at the start of a text, and the rest of it. */
export const decode = (text: string): readonly [commands: ReadonlyArray<Command>, rest: string] => {
  const commands: Array<Command> = []
  let [start, at] = [0, 0]
  const number = () => {
    const end = text.indexOf("\r\n", at)
    const found = end < 0 ? Infinity : Number(text.slice(at + 1, end))
    at = end < 0 ? Infinity : end + 2
    return found
  }
  while (at < text.length) {
    const command: Array<string> = []
    for (let left = number(); left > 0 && at <= text.length; left--) {
      const length = number()
      command.push(text.slice(at, at + length))
      at += length + 2
    }
    if (at > text.length) break
    commands.push(command)
    start = at
  }
  return [commands, text.slice(start)]
}

const marker = "the end of the replies"
const echoed = `$${marker.length}\r\n${marker}\r\n`

/** A real connection, on which one batch of commands is under way at a time. */
export class Upstream {
  private readonly socket: Net.Socket
  private received = ""
  private waiting: { readonly resolve: (replies: string) => void; readonly reject: (error: Error) => void } | undefined

  constructor(port: number) {
    this.socket = Net.connect({ host: "127.0.0.1", port, noDelay: true }).setEncoding("latin1")
    this.socket.on("error", (error) => this.waiting?.reject(error))
    this.socket.on("data", (text: string) => {
      this.received += text
      const end = this.received.indexOf(echoed)
      if (end < 0) return
      this.waiting?.resolve(this.received.slice(0, end))
      this.received = this.received.slice(end + echoed.length)
    })
  }

  /** The replies to the commands, after all that the server has pushed since the last batch. */
  ask(commands: ReadonlyArray<Command>): Promise<string> {
    return new Promise((resolve, reject) => {
      this.waiting = { resolve, reject }
      this.socket.write([...commands, ["echo", marker]].map(encode).join(""), "latin1")
    })
  }

  close(): void {
    this.socket.destroy()
  }
}
