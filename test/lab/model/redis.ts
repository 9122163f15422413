/**
 * The Redis of a program. `ioredis` gets sockets whose bytes travel in virtual time, and a real server answers them. A
 * restart breaks the connections and changes the server's `run_id` and data, but leaves its process alone.
 */
import { Duplex } from "node:stream"
import type { Process } from "../simulation/Process.ts"
import * as Random from "../simulation/Random.ts"
import { phase } from "../simulation/VirtualTime.ts"
import { Channels } from "./Channels.ts"
import { type Loop, subnet } from "./Loop.ts"
import { maxRequestBytesOf, type Program } from "./Program.ts"
import type { Servers } from "./Servers.ts"
import { type Command, decode, Scripts, sweep, Upstream } from "./TimelessRedis.ts"

const url = `redis://${subnet}1:6379`

/** Passes messages on in their order, each after a delay, and none while the link is cut. */
type Lane = (arrive: () => unknown) => void

/** The client's end of a connection. */
class Socket extends Duplex {
  readonly process: Process
  readonly toServer: Lane
  readonly toClient: Lane
  private readonly ofChannel: Lane
  private readonly onCommands: (socket: Socket, commands: ReadonlyArray<Command>) => unknown
  connecting = true
  bytesRead = 0
  upstream: Upstream | undefined
  isTracking = false
  private unparsed = ""

  constructor(
    process: Process,
    toServer: Lane,
    toClient: Lane,
    ofChannel: Lane,
    onCommands: (socket: Socket, commands: ReadonlyArray<Command>) => unknown
  ) {
    super({ allowHalfOpen: false })
    this.process = process
    this.toServer = toServer
    this.toClient = toClient
    this.ofChannel = ofChannel
    this.onCommands = onCommands
  }

  setNoDelay = () => this
  setKeepAlive = () => this
  setTimeout = () => this
  ref = () => this
  unref = () => this

  override _read(): void {}

  override _writev(chunks: ReadonlyArray<{ readonly chunk: Buffer }>, done: () => void): void {
    const [commands, rest] = decode(this.unparsed + chunks.map(({ chunk }) => chunk.toString("latin1")).join(""))
    this.unparsed = rest
    if (commands.length > 0) this.toServer(() => this.onCommands(this, commands))
    done()
  }

  override _final(done: () => void): void {
    this.toServer(() => this.inProcess(() => this.push(null)))
    done()
  }

  inProcess(run: () => void): void {
    this.toClient(() => this.process.after(0, phase.io, () => this.destroyed || run()))
  }

  reply(text: string): void {
    if (text === "") return
    const send = () =>
      this.inProcess(() => {
        this.bytesRead += text.length
        this.push(Buffer.from(text, "latin1"))
      })
    if (this.isTracking) this.ofChannel(send)
    else send()
  }

  fail(code: string): void {
    this.upstream?.close()
    this.upstream = undefined
    this.inProcess(() => this.destroy(Object.assign(new Error(code), { code })))
  }
}

const refusal = [
  "eval",
  "return redis.error_reply(\"NOPERM this user has no permissions to run the 'info' command\")",
  "0"
]
const eachGet = "local all = {} for i, key in ipairs(KEYS) do all[i] = redis.pcall('GET', key) end return all"
const copyAll = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('COPY', key, key, 'DB', ARGV[1]) end"

export const redis = async (
  { seed, server }: Program,
  loop: Loop,
  port: number,
  trace: ((line: string) => void) | undefined
): Promise<Servers & { readonly close: () => void }> => {
  const { time } = loop
  const maxRequestBytes = maxRequestBytesOf(server)
  const random = Random.make(seed, "network")
  const own = new Upstream(port)
  await own.ask([["flushall"]])
  const sockets = new Set<Socket>()
  const cuts = new Map<Process, { count: number; readonly held: Array<() => void> }>()
  const lags = new Map<Process, number>()
  const channels = new Channels(loop)
  const scripts = new Scripts()
  let [isUp, run, saved, restored] = [true, 0, 0, 0]
  let refusals = 0
  let isFromSnapshot = false

  const lane = (process: Process, isReply: boolean): Lane => {
    let last = 0
    const send: Lane = (arrive) => {
      const cut = cuts.get(process)
      if (cut !== undefined) return void cut.held.push(() => send(arrive))
      last = Math.max(last, time.now + random.between(0.1, 0.5) + (isReply ? (lags.get(process) ?? 0) : 0))
      loop.at(last, arrive)
    }
    return send
  }

  const tellTrackers = async () => {
    for (const socket of sockets) if (socket.isTracking && socket.upstream) socket.reply(await socket.upstream.ask([]))
  }

  const throughProxy = (command: Command): Command => {
    const [name, ...keys] = command
    if (name === "info" && server.refusesInfo) return refusal
    return name === "mget" && server.splitsGets
      ? ["eval", eachGet, `${keys.length}`, ...keys]
      : scripts.translate(command, time.now)
  }

  /** Carries commands out after a sweep, which must be able to write even while the commands are refused. */
  const sweepAndAsk = async (upstream: Upstream, commands: ReadonlyArray<Command>) => {
    if (refusals === 0) return upstream.ask([sweep(time.now), ...commands])
    const swept = await upstream.ask([sweep(time.now)])
    await own.ask([["config", "set", "min-replicas-to-write", "1"]])
    const replies = await upstream.ask(commands)
    await own.ask([["config", "set", "min-replicas-to-write", "0"]])
    return swept + replies
  }

  const carryOut = async (socket: Socket, commands: ReadonlyArray<Command>) => {
    const { upstream } = socket
    if (upstream === undefined) return
    const names = commands.map(([name = ""]) => name.toLowerCase())
    // Most requests of an idle program are the pings of its near caches.
    if (names.join() === "ping") return socket.reply("+PONG\r\n")
    socket.isTracking ||= commands.some((command) => command[1] === "TRACKING")
    if (socket.isTracking) return socket.reply(await upstream.ask(commands))
    const replies = await sweepAndAsk(upstream, commands.map(throughProxy))
    const text = replies
      .slice(":0\r\n".length)
      .replace(/(?<=run_id:)\w{40}/, `${run}`.padStart(40, "0"))
      .replace(/(?<=uptime_in_seconds:)\d+/, (seconds) => "0".repeat(seconds.length))
      .replace(/(?<=rdb_last_load_keys_loaded:)0/, isFromSnapshot ? "1" : "0")
    const brief = (command: Command) =>
      command.map((arg, at) => (at === 1 && command[0] === "eval" ? "…" : arg)).join(" ")
    if (!names.includes("info"))
      trace?.(`redis: ${JSON.stringify(commands.map(brief))} for ${socket.process.name}: ${JSON.stringify(text)}`)
    socket.reply(text)
    if (replies.startsWith(":1") || names.some((name) => name !== "mget" && name !== "pttl")) await tellTrackers()
  }

  loop.connect = (process) => {
    const socket = new Socket(process, lane(process, false), lane(process, true), channels.lane(process), carryOut)
    sockets.add(socket)
    socket.once("close", () =>
      socket.toServer(() => {
        socket.upstream?.close()
        sockets.delete(socket)
      })
    )
    socket.toServer(() => {
      if (!isUp) return socket.fail("ECONNREFUSED")
      socket.upstream = new Upstream(port)
      socket.inProcess(() => {
        socket.connecting = false
        socket.emit("connect")
      })
    })
    return socket
  }

  const reset = () => {
    for (const socket of sockets) if (socket.upstream !== undefined) socket.fail("ECONNRESET")
  }
  const change = async (matches: (key: string) => boolean, command: (key: string) => Command) => {
    const [[keys = []]] = decode(await own.ask([["keys", "*"]]))
    await own.ask(keys.filter((key) => matches(Buffer.from(key, "latin1").toString())).map(command))
    await tellTrackers()
  }

  return {
    channels,
    client: ({ Redis }, { failOpen }) =>
      Redis.make({ url, metrics: false, keysInLogs: true, failOpen, maxRequestBytes }),
    invalidations: ({ Redis }) => Redis.invalidations({ url }),
    evict: (matches) => change(matches, (key) => ["del", key]),
    garble: (matches) => change(matches, (key) => ["set", key, "not JSON"]),
    reset,
    cut: (process) => {
      const cut = cuts.get(process) ?? { count: 0, held: [] }
      cuts.set(process, cut)
      cut.count++
      return () => {
        if (--cut.count > 0) return
        cuts.delete(process)
        for (const send of cut.held) send()
      }
    },
    lag: (process, _, delay) => {
      const add = (millis: number) => void lags.set(process, (lags.get(process) ?? 0) + millis)
      add(delay)
      return () => add(-delay)
    },
    // Each saved state has a database of its own.
    save: () => own.ask([["eval", copyAll, "0", `${++saved}`]]),
    refuseWrites: () => {
      refusals++
      return () => void refusals--
    },
    stop: () => {
      isUp = false
      reset()
    },
    start: async (_, loses) => {
      reset()
      if (loses) await own.ask([["swapdb", "0", `${++restored}`]])
      isFromSnapshot = loses
      run++
      isUp = true
    },
    close: () => {
      own.close()
      for (const { upstream } of sockets) upstream?.close()
    }
  }
}
