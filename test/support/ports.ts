/** Ports of loopback for servers that cannot ask the system themselves, and for addresses that must refuse. */
import { once } from "node:events"
import * as Net from "node:net"
import { Effect } from "effect"

/**
 * A port on which nobody listens, and which the system gives to nobody else for a minute.
 *
 * A port that is only opened and closed may go to the next listener or outgoing connection of any process. So this one is
 * left with a connection in the state `TIME_WAIT`. The system then skips it, but a server that names it can bind it.
 */
export const freePort: Effect.Effect<number> = Effect.promise(async () => {
  // The side that closes first keeps the state.
  const server = Net.createServer((socket) => socket.end().resume())
  await once(server.listen(0, "127.0.0.1"), "listening")
  const { port } = server.address() as Net.AddressInfo
  await once(Net.connect(port, "127.0.0.1").resume(), "close")
  await once(server.close(), "close")
  return port
})
