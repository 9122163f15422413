/** A proxy on loopback that counts round trips: how often its clients send something after they have had a reply. */
import { once } from "node:events"
import { type AddressInfo, connect, createServer } from "node:net"

/** Replies are held for so many milliseconds, so that requests which do not wait for each other count as one trip. */
const held = 5

export const countingProxy = async (to: number) => {
  let trips = 0
  let hasReplied = true
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect(to, "127.0.0.1").setNoDelay(true)
    client.on("data", (bytes) => {
      if (hasReplied) trips++
      hasReplied = false
      upstream.write(bytes)
    })
    upstream.on("data", (bytes) =>
      setTimeout(() => {
        hasReplied = true
        client.write(bytes)
      }, held)
    )
    client.on("error", () => {}).on("close", () => upstream.destroy())
    upstream.on("error", () => {}).on("close", () => client.destroy())
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  return { port: (server.address() as AddressInfo).port, trips: () => trips }
}
