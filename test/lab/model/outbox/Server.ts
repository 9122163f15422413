/** The real PostgreSQL on which all programs run, one after the other. */
import * as Net from "node:net"
import { Effect, type Scope } from "effect"
import pg from "pg"
import * as Postgres from "../../../support/postgres.ts"
import * as Sql from "./sql.ts"

/** The types of the whole messages at the start of a text of bytes. */
const typesOf = (text: string): string => {
  let types = ""
  for (let at = 0; at + 5 <= text.length;) {
    const end = at + 1 + Buffer.from(text.slice(at + 1, at + 5), "latin1").readUInt32BE()
    if (end <= text.length) types += text[at]
    at = end
  }
  return types
}

/** A short message, whose length fits into one byte. */
const message = (type: string, body: string) => `${type}\0\0\0${String.fromCharCode(4 + body.length)}${body}`

/** A real connection, on which one request is under way at a time. Requests and replies are texts of bytes. */
export class Session {
  private readonly socket: Net.Socket
  private received = ""
  private onData = () => {}
  private onClose = () => {}
  /** The server's replies to the start of the session. */
  readonly greeting: Promise<string>

  constructor(port: number) {
    this.socket = Net.connect({ host: "127.0.0.1", port, noDelay: true }).setEncoding("latin1")
    this.socket.on("error", () => {}).on("close", () => this.onClose())
    this.socket.on("data", (text: string) => {
      this.received += text
      this.onData()
    })
    this.greeting = this.ask(message("", "\0\x03\0\0user\0postgres\0\0"), 1)
  }

  /** Gives the replies up to the last `ReadyForQuery`. The server sends one for each `Query` and `Sync`. */
  ask(request: string, answers = typesOf(request).replace(/[^QS]/g, "").length): Promise<string> {
    this.socket.write(request, "latin1")
    return new Promise((resolve, reject) => {
      this.onClose = () => reject(new Error(`PostgreSQL has closed a connection: ${this.received}`))
      this.onData = () => {
        if (typesOf(this.received).split("Z").length <= answers) return
        resolve(this.received)
        this.received = ""
      }
      this.onData()
    })
  }

  run(...statements: ReadonlyArray<string>): Promise<string> {
    return this.ask(statements.map((statement) => message("Q", `${statement}\0`)).join(""))
  }
}

export interface Server extends Postgres.Server {
  /** The model's own connection. */
  readonly own: pg.Client
  /** Sessions that are as good as new. A new one would have to fill its caches, which takes longer than its work. */
  readonly idle: Array<Session>
}

/** Starts a server that does nothing by itself, and in which a statement that meets a lock fails. */
export const start: Effect.Effect<Server, never, Scope.Scope> = Effect.gen(function* () {
  const server = yield* Postgres.start({ autovacuum: "off", jit: "off", lock_timeout: "1ms" })
  const own = new pg.Client(server.url)
  yield* Effect.acquireRelease(
    Effect.promise(() => own.connect()),
    () => Effect.promise(() => own.end())
  )
  yield* Effect.promise(() => own.query(Sql.virtualClock + Sql.recorder))
  return { ...server, own, idle: [] }
})
