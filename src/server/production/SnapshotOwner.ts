/**
 * Tells which running node owns a snapshot file. The owner listens on a Unix socket beside the file, such as
 * `7991.snapshot.owner`, which answers only while that node is alive. This works across containers, and nothing has to
 * be cleaned up after a crash.
 */

import { randomUUID } from "node:crypto"
import * as fs from "node:fs/promises"
import * as net from "node:net"
import { basename, dirname, join } from "node:path"

/** How long to wait for an owner that is shutting down, in milliseconds. It releases its file sooner than this. */
const shutdownTimeout = 120_000

/** How long a node that has connected to the socket may take to send its name, in milliseconds. */
const requestTimeout = 1000

/** The name that is reported for an owner that never answers, because its process is stopped. */
const unresponsiveOwner = "a node that does not answer"

const ignore = () => {}

const socketOf = (file: string): string => `${file}.owner`

/**
 * Runs `use` with a short path to the same file. A socket's path is cut after 107 characters, which would put the
 * socket elsewhere.
 */
const withShortPath = async <A>(file: string, use: (path: string) => Promise<A>): Promise<A> => {
  if (process.platform !== "linux") return use(file)
  const folder = await fs.open(dirname(file))
  try {
    return await use(join(`/proc/self/fd/${folder.fd}`, basename(file)))
  } finally {
    await folder.close()
  }
}

/**
 * Returns the name of the running node that owns the snapshot file; undefined if there is none. `self` is the asking
 * node's name. If the owner is shutting down, this waits until it has finished.
 */
export const ownerOf = (file: string, self: string): Promise<string | undefined> =>
  withShortPath(
    socketOf(file),
    (path) =>
      new Promise((resolve) => {
        let answer = ""
        const socket = net.connect(path, () => socket.write(self))
        socket.setEncoding("utf8").on("data", (text) => {
          answer += text
        })
        socket.setTimeout(shutdownTimeout, () => {
          answer = unresponsiveOwner
          socket.destroy()
        })
        socket.on("error", ignore).on("close", () => resolve(answer === "" ? undefined : answer))
      })
  )

export interface Ownership {
  /**
   * Whether the socket is still this node's: of two nodes that start at the same moment, the second one may have
   * replaced it.
   */
  readonly holds: () => Promise<boolean>
  /**
   * Records that the node is shutting down. From now on, a node that asks for the owner waits until the socket is
   * removed.
   */
  readonly end: () => void
  readonly remove: () => Promise<void>
}

/**
 * Takes ownership of a snapshot file that has no owner. `self` is this node's name. `onAsked` is called with the name
 * of each other node that asks who owns the file.
 */
export const acquire = async (file: string, self: string, onAsked: (node: string) => void): Promise<Ownership> => {
  const sockets = new Set<net.Socket>()
  let isEnding = false
  const server = net.createServer((socket) => {
    sockets.add(socket)
    socket.on("error", ignore).on("close", () => sockets.delete(socket))
    socket.setTimeout(requestTimeout, () => socket.destroy())
    socket.once("data", (node) => {
      socket.setTimeout(0)
      if (isEnding) return
      onAsked(String(node))
      socket.end(self)
    })
  })
  server.unref()
  const temporaryPath = `${file}.${randomUUID()}.tmp`
  await withShortPath(
    temporaryPath,
    (path) =>
      new Promise<void>((resolve, reject) => {
        server.once("error", reject)
        // Nodes of other users may ask, too.
        server.listen({ path, readableAll: true, writableAll: true }, resolve)
      })
  )
  const { ino } = await fs.stat(temporaryPath)
  // The rename atomically replaces whatever an earlier owner has left there.
  await fs.rename(temporaryPath, socketOf(file)).catch(async (error) => {
    server.close()
    await fs.rm(temporaryPath, { force: true })
    throw error
  })
  const holds = () =>
    fs.stat(socketOf(file)).then(
      (found) => found.ino === ino,
      () => false
    )
  return {
    holds,
    end: () => {
      isEnding = true
    },
    remove: async () => {
      if (await holds()) await fs.rm(socketOf(file), { force: true })
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }
}
