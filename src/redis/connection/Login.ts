/** Asks for the user name and the password before each connection, because the tokens of cloud services expire. */
import { setTimeout } from "node:timers/promises"
import type { Cluster, Redis } from "ioredis"
import type { Settings } from "../../model/GhostDBConfig.js"
import { isForbidden, LoginError } from "./Faults.js"
import { isCluster } from "./Sender.js"
import { guard } from "./Uncaught.js"

/** A member that is null or undefined leaves the connection's own option unchanged. */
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
 * `ioredis` checks by `INFO` that a server is ready. If `INFO` is forbidden, it writes to the console at each
 * connection, or never connects. So this replaces the refusal by an empty reply.
 */
export const withOptionalInfo = (node: Redis): Redis =>
  Object.assign(node, {
    info: (onReply: (error: Error | null | undefined, info: unknown) => void) =>
      node.call("info", (error, info) =>
        error && isForbidden(error.message) ? onReply(null, "") : onReply(error, info)
      )
  })

/** Connects a new client. `login` is called before this connection and before each later one. */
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
    // A node of a Cluster connects at its first command, and cannot wait for `login`. So the credentials are renewed
    // with each refresh of the slots, every few seconds.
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
