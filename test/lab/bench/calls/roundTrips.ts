/**
 * A proxy on loopback that delays replies, and counts round trips: how often its clients send something after they have
 * had a reply.
 */
import { once } from "node:events"
import { type AddressInfo, connect, createServer } from "node:net"

/** Replies are held for so many milliseconds. Requests that do not wait for each other thus count as one trip. */
export const delay = 1

export const countingProxy = async (to: number) => {
  let trips = 0
  let hasReplied = true
  const held: Array<{ readonly until: number; readonly send: () => void }> = []
  // A timer may be a millisecond early or late, so each turn of the event loop looks at the clock.
  const release = () => {
    while (held[0] !== undefined && held[0].until <= performance.now()) held.shift()?.send()
    if (held.length > 0) setImmediate(release)
  }
  const hold = (send: () => void) => {
    if (held.push({ until: performance.now() + delay, send }) === 1) setImmediate(release)
  }
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect(to, "127.0.0.1").setNoDelay(true)
    client.on("data", (bytes) => {
      if (hasReplied) trips++
      hasReplied = false
      upstream.write(bytes)
    })
    upstream.on("data", (bytes) =>
      hold(() => {
        hasReplied = true
        client.write(bytes)
      })
    )
    client.on("error", () => {}).on("close", () => upstream.destroy())
    // The end waits its turn too, or the reply to a `QUIT` would be lost.
    upstream.on("error", () => {}).on("close", () => hold(() => client.destroySoon()))
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  return { port: (server.address() as AddressInfo).port, trips: () => trips }
}
