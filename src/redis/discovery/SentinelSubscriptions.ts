/**
 * Listens to the Sentinels' announcements of failovers. After a planned failover, the old master goes on serving its
 * connections for some seconds, so nothing else would tell a running process in time.
 */
import { Connection, type Timeouts } from "../connection/Connection.ts"
import { replyTimedOut } from "../connection/Faults.ts"
import { type Address, nameOf, type Source, type SourceEvents } from "./MasterSource.ts"

const maxListeners = 10

const noSubscription =
  "GhostDB: the Sentinels do not announce failovers to this user, who needs +subscribe and the channels +switch-master and +promoted-slave: they are asked every second, and for that long a process may read what others have replaced"

interface Listener {
  readonly connection: Connection
  state: "connecting" | "subscribing" | "refused" | "subscribed"
}

/** `name` is that of the group, and `changed` starts a query for its master. */
interface Options extends Pick<SourceEvents, "changed" | "warn">, Pick<Source, "dial"> {
  readonly name: string
  readonly timeouts: Timeouts
}

/** `beforeSubscribing` gets each new connection while it can still ask questions. */
export const make = (
  { changed, dial, name, timeouts, warn }: Options,
  beforeSubscribing: (connection: Connection, sentinel: Address) => void
) => {
  let hasWarned = false
  let isClosed = false
  const listeners = new Map<string, Listener>()

  const subscribe = (listener: Listener) => {
    listener.state = "subscribing"
    // `+promoted-slave` is the earlier of the two events: from then on, the Sentinel that leads a failover names the
    // new master. It announces `+switch-master` only later.
    listener.connection.send("subscribe", ["+promoted-slave"], () => {})
    listener.connection.send("subscribe", ["+switch-master"], (fault) => {
      listener.state = fault === undefined ? "subscribed" : "refused"
      // The master is asked for again, since a failover may have happened before the subscription.
      if (fault === undefined) return changed()
      if (hasWarned || listener.connection.fault !== undefined) return
      hasWarned = true
      warn(noSubscription)
    })
  }
  const listenTo = (sentinel: Address) => {
    const listener: Listener = {
      state: "connecting",
      connection: new Connection(() => dial(sentinel), timeouts, {
        onOpen: (connection) => {
          beforeSubscribing(connection, sentinel)
          subscribe(listener)
        },
        onMessage: (message) => message.split(" ").includes(name) && changed(sentinel),
        onStall: (connection) => listener.state === "subscribed" && connection.close(replyTimedOut),
        onClose: () => {
          listeners.delete(nameOf(sentinel))
          if (listener.state === "subscribed") changed()
        }
      })
    }
    listeners.set(nameOf(sentinel), listener)
  }
  /**
   * Runs after each answer, to try again with the Sentinels that are unreachable or have refused, and to probe the
   * subscribed ones: a firewall may have forgotten a connection that is always idle.
   */
  const listen = (sentinels: ReadonlyArray<Address>) => {
    for (const sentinel of isClosed ? [] : sentinels) {
      const listener = listeners.get(nameOf(sentinel))
      if (listener?.state === "refused") subscribe(listener)
      // Subscribing again serves as the probe, since `PING` would need another ACL permission.
      else if (listener?.state === "subscribed") listener.connection.send("subscribe", ["+switch-master"], () => {})
      else if (listener === undefined && listeners.size < maxListeners) listenTo(sentinel)
    }
  }

  const stopListening = () => {
    for (const listener of [...listeners.values()]) {
      // The state is reset first, since closing a `subscribed` listener would cause a new query for the master.
      listener.state = "connecting"
      listener.connection.close()
    }
  }

  return {
    listen,
    stopListening,
    isDeaf: () => ![...listeners.values()].some(({ state }) => state === "subscribed"),
    close: () => {
      isClosed = true
      stopListening()
    }
  }
}
