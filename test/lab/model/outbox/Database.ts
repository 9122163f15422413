/**
 * The PostgreSQL of a program. The drivers get sockets whose bytes travel in virtual time, and a real server answers
 * them while that time stands still. Nobody could release a lock meanwhile, so a statement that meets one fails.
 */
import { rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Duplex } from "node:stream"
import { Effect } from "effect"
import * as Postgres from "../../../support/postgres.ts"
import { epoch, type Process } from "../../simulation/Process.ts"
import * as Random from "../../simulation/Random.ts"
import { phase } from "../../simulation/VirtualTime.ts"
import type { Loop } from "../Loop.ts"
import type { Commit, History, Write } from "./History.ts"
import { type Trouble, tables } from "./Program.ts"
import { type Server, Session } from "./Server.ts"
import * as Sql from "./sql.ts"

/** A layer's search for notes, as a text or as a call of its function. */
const searchForNotes = /as rough_stamp|'(poll|wait|lease)'::text\)/

/** The driver's end of a connection. It has the methods of a socket that node-postgres calls. */
class Socket extends Duplex {
  readonly process: Process
  private readonly onRequest: (socket: Socket, request: string) => void
  session: Session | undefined
  /** The write that its transaction belongs to. */
  pending: Write | undefined

  constructor(process: Process, onRequest: (socket: Socket, request: string) => void) {
    super({ allowHalfOpen: false })
    this.process = process
    this.onRequest = onRequest
  }

  setNoDelay = () => this
  ref = () => this
  unref = () => this
  connect = () => this.process.after(0, phase.io, () => this.emit("connect"))

  override _read(): void {}

  override _writev(chunks: ReadonlyArray<{ readonly chunk: Buffer }>, done: () => void): void {
    this.onRequest(this, chunks.map(({ chunk }) => chunk.toString("latin1")).join(""))
    done()
  }

  override _final(done: () => void): void {
    this.push(null)
    done()
  }
}

export interface Database {
  /** Opens a connection for the option `stream` of a driver. */
  readonly connect: (process: Process, schema: string, backlogs: ReadonlyArray<Trouble>) => Duplex
  /** A comment for the statements of a write, by which their commit is known as its own. */
  readonly markOf: (write: Write) => string
  /** Breaks the connections of a process. */
  readonly reset: (process: Process) => void
  readonly restore: () => Promise<void>
  readonly restart: () => Promise<void>
  readonly close: () => Promise<void>
}

/** Makes the database of a program, with the tables of each schema and its migrations. */
export const make = async (
  server: Server,
  migrations: ReadonlyMap<string, ReadonlyArray<string>>,
  loop: Loop,
  history: History,
  say: (line: string) => void
): Promise<Database> => {
  const { time } = loop
  const random = Random.make(history.program.seed, "database")
  const { idle, own, port, url } = server
  const names = [...migrations.keys()].flatMap((schema) => tables.map((table) => `${schema}.${table}`))
  const sockets = new Set<Socket>()
  const writes: Array<Write> = []
  let toldAt = -Infinity

  /** The database's clock may be a few milliseconds behind, which saves most of these round trips. */
  const tellTime = async () => {
    if (time.now - toldAt < 10) return
    toldAt = time.now
    await own.query(`select setval('model.time', ${Math.floor(epoch + time.now)})`)
  }

  const observe = async (write: Commit["write"]) => {
    const [seen] = (await own.query<Omit<Commit, "at" | "write">>({ name: "observe", text: Sql.observation })).rows
    if (seen === undefined || seen.touches.length === 0) return
    history.commits.push({ ...seen, rows: { ...history.commits.at(-1)?.rows, ...seen.rows }, at: loop.moment(), write })
    say(`commits to ${Object.keys(seen.rows).join(", ")}`)
  }

  const migrate = async (write: "migration" | "restore") => {
    for (const [schema, statements] of migrations) {
      await own.query(`set search_path = ${schema}`)
      for (const statement of statements) await own.query(statement)
    }
    await own.query(
      names.map((name) => Sql.touchesAll(`'${name}'`, write === "migration" ? "written" : "none")).join(";")
    )
    await observe(write)
  }

  await tellTime()
  await own.query([...migrations.keys()].map(Sql.tablesIn).join(""))
  await migrate("migration")
  await own.query(Sql.losesNotes)

  const dump = join(tmpdir(), `ghostdb-model-${port}.dump`)
  const tool = (name: string, ...args: ReadonlyArray<string>) =>
    Effect.runPromise(Postgres.client(name, "--dbname", url, ...args))
  // The migration's notes are left out, as if they had been applied. They would invalidate each table after the restore.
  const omitted = ["--exclude-schema=model", "--exclude-table-data=ghostdb.ghostdb_outbox"]
  if (history.program.steps.some(({ actions }) => actions.some((action) => action.do === "restore")))
    await tool("pg_dump", "--format=custom", ...omitted, "--file", dump)

  const drop = () => own.query(`drop schema ghostdb, ${[...migrations.keys()].join(", ")} cascade`)

  const hangUp = async (socket: Socket) => {
    if (!sockets.delete(socket) || socket.session === undefined) return
    await socket.session.run("rollback", "discard all")
    idle.push(socket.session)
  }

  /** Gives the replies to a request, or null to end the connection. */
  const carryOut = async (socket: Socket, request: string, schema: string) => {
    // The driver says goodbye, or cancels a query. No query is running while time passes.
    if (socket.session === undefined ? !request.includes("user\0") : request.startsWith("X")) return null
    if (socket.session === undefined) {
      socket.session = idle.pop() ?? new Session(port)
      const greeting = await socket.session.greeting
      await socket.session.run(`set search_path = ${schema}`)
      return greeting
    }
    await tellTime()
    socket.pending ??= writes[Number(/\/\* write (\d+) \*\//.exec(request)?.[1])]
    // The outbox's timeouts would go by the machine's time. Zeros keep the length of the message.
    const timeless = request.replace(/(?<=set_config\('\w+_timeout', ')\d+/g, ({ length }) => "0".repeat(length))
    const replies = await socket.session.ask(timeless)
    if (socket.pending !== undefined && replies.endsWith("Z\0\0\0\x05I")) {
      await observe(socket.pending)
      socket.pending = undefined
    }
    return replies
  }

  return {
    connect: (process, schema, backlogs) => {
      let last = 0
      const travel = (arrive: () => unknown) => {
        last = Math.max(last, time.now + random.between(0.1, 1))
        loop.at(last, arrive)
      }
      const socket = new Socket(process, (_, request) =>
        travel(async () => {
          if (!sockets.has(socket)) return
          const replies = await carryOut(socket, request, schema)
          const deliver = () => socket.writableEnded || socket.push(replies && Buffer.from(replies, "latin1"))
          const backlog = backlogs.find(({ at, lasts }) => at <= time.now && time.now < at + lasts)
          if (backlog !== undefined && searchForNotes.test(request)) last = backlog.at + backlog.lasts
          if (replies !== "") travel(() => process.after(0, phase.io, deliver))
        })
      )
      sockets.add(socket)
      return socket.once("close", () => travel(() => hangUp(socket)))
    },
    markOf: (write) => `/* write ${writes.push(write) - 1} */`,
    reset: (process) => {
      for (const socket of [...sockets].filter((socket) => socket.process === process)) {
        loop.at(time.now, () => hangUp(socket))
        process.after(0, phase.io, () => socket.destroy(new Error("ECONNRESET")))
      }
    },
    restore: async () => {
      for (const socket of sockets) if (socket.pending !== undefined) return
      await tellTime()
      await drop()
      await tool("pg_restore", "--exit-on-error", dump)
      await migrate("restore")
    },
    restart: async () => {
      await own.query(`select setval('model.start', ${Math.floor(epoch + time.now) + 1})`)
      history.restarts.push(loop.moment())
      say("restarts")
    },
    close: async () => {
      await Promise.all([...sockets].map(hangUp))
      await drop()
      // The catalog would otherwise grow with each program.
      await own.query("vacuum pg_class, pg_attribute, pg_depend, pg_proc, pg_trigger, pg_type, model.touches")
      rmSync(dump, { force: true })
    }
  }
}
