/**
 * Users and passwords that change while a program runs, as the tokens of clouds do: asked for before each connection.
 */
import { setTimeout } from "node:timers/promises"
import type { Cluster, Redis } from "ioredis"
import type { Settings } from "../model/GhostDBConfig.js"
import { isForbidden, LoginError } from "./Faults.js"
import { isCluster } from "./Sender.js"
import { guard } from "./Uncaught.js"

/** What is not known stays as it is. */
export interface Credentials {
  readonly username: string | null | undefined
  readonly password: string | null | undefined
}

const logIn = ({ options }: Redis, { password, username }: Credentials) => {
  if (username != null) options.username = username
  if (password != null) options.password = password
}

export type Login = () => Promise<Credentials>

/**
 * `ioredis` asks for `INFO` to know whether a server is ready. If that is forbidden, it writes to the console at each
 * connection, or never connects. So it is told nothing in place of the refusal.
 */
export const withOptionalInfo = (node: Redis): Redis =>
  Object.assign(node, {
    info: (onReply: (error: Error | null | undefined, info: unknown) => void) =>
      node.call("info", (error, info) =>
        error && isForbidden(error.message) ? onReply(null, "") : onReply(error, info)
      )
  })

/** Connects a client that has not connected yet. It asks who logs in now, and again before it connects anew. */
export const connect = (client: Redis | Cluster, settings: Settings, login: Login): void => {
  let isEnded = false
  let credentials: Credentials = { username: undefined, password: undefined }
  const ask = async () => {
    while (!isEnded) {
      try {
        credentials = await login()
        return
      } catch (error) {
        client.emit("error", new LoginError(error instanceof Error ? error.message : String(error)))
        await setTimeout(1000, undefined, { ref: false })
      }
    }
  }
  const { connect, disconnect } = client
  client.disconnect = (reconnect = false) => {
    isEnded ||= !reconnect
    disconnect.call(client, reconnect)
  }
  client.connect = async () => {
    await ask()
    if (isEnded) return
    if (!isCluster(client)) logIn(client, credentials)
    await connect.call(client)
  }
  if (isCluster(client)) {
    // A command connects a node at once. So the nodes have what was asked for last: with each look at the slots, every
    // few seconds.
    let isRenewing = false
    const renew = async () => {
      if (isRenewing) return
      isRenewing = true
      await ask()
      isRenewing = false
      for (const node of client.nodes()) logIn(node, credentials)
    }
    client.on("+node", (node) => logIn(withOptionalInfo(guard(node, settings)), credentials))
    client.on("refresh", renew)
    client.on("node error", renew)
  } else withOptionalInfo(guard(client, settings))
  client.connect().catch(() => {})
}
