/** A name server on loopback, and a stand-in for the system's resolver that asks it. */
import { createSocket } from "node:dgram"
import dns from "node:dns"
import { once } from "node:events"
import { isIPv4 } from "node:net"
import { Effect } from "effect"

/** The addresses of each name. A name that is not listed does not exist, and a silent one gets no answer. */
export type Zone = Map<string, ReadonlyArray<string> | "silent">

const bytesOf = (address: string) =>
  // The only IPv6 address of loopback is ::1.
  isIPv4(address) ? address.split(".").map(Number) : [...new Array(15).fill(0), 1]

/** The reply to a query, as RFC 1035 defines both. */
const replyTo = (query: Buffer, zone: Zone): Buffer | undefined => {
  const labels: Array<string> = []
  let at = 12
  for (; query[at]; at += query[at]! + 1) labels.push(query.toString("latin1", at + 1, at + 1 + query[at]!))
  const type = query.readUInt16BE(at + 1)
  const addresses = zone.get(labels.join("."))
  if (addresses === "silent") return undefined
  const found = (addresses ?? []).filter((address) => type === (isIPv4(address) ? 1 : 28)).map(bytesOf)
  const head = [query[0]!, query[1]!, 0x81, addresses ? 0x80 : 0x83, 0, 1, 0, found.length, 0, 0, 0, 0]
  const records = found.flatMap((bytes) => [0xc0, 12, 0, type, 0, 1, 0, 0, 0, 0, 0, bytes.length, ...bytes])
  return Buffer.from([...head, ...query.subarray(12, at + 5), ...records])
}

/** Serves a zone until the scope closes, and gives the port. */
export const serve = (zone: Zone, port = 0) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const socket = createSocket("udp4", (query, from) => {
        const reply = replyTo(query, zone)
        if (reply !== undefined) socket.send(reply, from.port, from.address)
      })
      await once(socket.bind(port, "127.0.0.1"), "listening")
      return socket
    }),
    (socket) => Effect.sync(() => socket.close())
  ).pipe(Effect.map((socket) => socket.address().port))

let zones = 0

/**
 * Makes this process use a name server of its own. The system's resolver cannot be told to, so a stand-in takes the
 * place of `dns.lookup`. Like that, it runs two lookups at a time, and one of a silent name keeps its thread: here until
 * the test ends it.
 */
export const make = Effect.gen(function* () {
  const zone: Zone = new Map()
  const port = yield* serve(zone)
  const [lookup, servers] = [dns.lookup, dns.getServers()]
  const waiting: Array<() => void> = []
  const stuck: Array<() => void> = []
  const asked: Array<string> = []
  let running = 0
  const next = () => {
    for (; running < 2 && waiting.length > 0; running++) waiting.shift()!()
  }
  const standIn = (host: string, ...rest: Array<unknown>) => {
    const [options, callback] = [rest[0] as dns.LookupOptions, rest.at(-1) as (...answer: Array<unknown>) => void]
    // Node.js answers for an IP address without a thread.
    if (!/[a-z]/.test(host)) return Reflect.apply(lookup, dns, [host, ...rest])
    const answer = async (isLate: boolean) => {
      const entry = zone.get(host)
      if (entry === "silent" && !isLate) return void stuck.push(() => answer(true))
      const queries = entry === "silent" ? [] : [dns.promises.resolve4(host), dns.promises.resolve6(host)]
      const found = (await Promise.all(queries.map((query) => query.catch(() => [])))).flat()
      const all = found.map((address) => ({ address, family: isIPv4(address) ? 4 : 6 }))
      const code = entry === "silent" ? "EAI_AGAIN" : "ENOTFOUND"
      running--
      next()
      if (all.length === 0) callback(Object.assign(new Error(code), { code }))
      else if (options.all) callback(null, all)
      else callback(null, all[0]!.address, all[0]!.family)
    }
    asked.push(host)
    waiting.push(() => void answer(false))
    next()
  }
  /** Ends the lookups of silent names, with the addresses that they have now or with a failure. */
  const unstick = Effect.sync(() => {
    for (const end of stuck.splice(0)) end()
  })
  yield* Effect.acquireRelease(
    Effect.sync(() => {
      dns.setServers([`127.0.0.1:${port}`])
      Object.assign(dns, { lookup: standIn })
    }),
    () =>
      Effect.gen(function* () {
        zone.clear()
        yield* unstick
        // Clients share their lookups, so those that still wait must not reach the next test or the system.
        while (running > 0) yield* Effect.promise(() => new Promise((resolve) => setTimeout(resolve, 5)))
        Object.assign(dns, { lookup })
        dns.setServers(servers)
      })
  )
  const domain = `zone${++zones}.test`
  return {
    /** Sets the addresses of a name, and gives that name in full. Clients remember names, so each test has its own. */
    set: (label: string, entry: ReadonlyArray<string> | "silent") => {
      zone.set(`${label}.${domain}`, entry)
      return `${label}.${domain}`
    },
    unstick,
    /** How many lookups run or wait for a thread. */
    pending: () => running + waiting.length,
    stuck: () => stuck.length,
    timesAsked: (name: string) => asked.filter((host) => host === name).length
  }
})
