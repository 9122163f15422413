/** The startup nodes of a program's Cluster client, parsed and resolved in the same way as by `ioredis`. */
import dns, { type SrvRecord } from "node:dns"
import { isIP } from "node:net"
import { type RedisOptions as ClientOptions, type Cluster, type ClusterNode, type ClusterOptions, Redis } from "ioredis"
import * as Lookups from "../../client/transport/Lookups.ts"
import { startupNodesOf } from "../connection/IoredisInternals.ts"
import { type Address, nameOf } from "../discovery/MasterSource.ts"

interface StartupNode {
  readonly address: Address
  /** Options such as a password, which count for this node in place of the client's `redisOptions`. */
  readonly overrides: ClientOptions
}

const defaultHost = "127.0.0.1"

/** The options that a startup node sets which is given as text. Here `rediss://` does not ask for TLS. */
const parsed = (text: string): ClientOptions => {
  const rest = { host: defaultHost, lazyConnect: true }
  const defaults = new Redis(rest).options
  const { options } = new Redis(text.replace(/^rediss:/, "redis:"), rest)
  return Object.fromEntries(Object.entries(options).filter(([name, value]) => value !== Reflect.get(defaults, name)))
}

const read = (node: ClusterNode): StartupNode => {
  const { host, port, ...rest } =
    typeof node === "object" ? node : typeof node === "string" ? parsed(node) : { host: defaultHost, port: node }
  return {
    address: { host: host || defaultHost, port: Number(port) || 6379 },
    overrides: Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== undefined))
  }
}

/** Unlike `promisify`, this gives the same result for `dns.lookup` as for a program's own function. */
const answerOf = <A>(ask: (onAnswer: (error: unknown, answer?: A) => void) => void): Promise<A> =>
  new Promise((resolve, reject) =>
    ask((error, answer) => (error || answer === undefined ? reject(error) : resolve(answer)))
  )

/** `dns.lookup` as it was at load time, when `ioredis` took it as the default of its option `dnsLookup`. */
const systemLookup: unknown = dns.lookup

/** Resolves a host name with the client's `dnsLookup`. The system's goes through the queue of all connections. */
const addressOf = (
  name: string,
  dnsLookup: NonNullable<ClusterOptions["dnsLookup"]>,
  attemptTimeout: number
): Promise<string> =>
  answerOf((onAnswer) => {
    if (dnsLookup !== systemLookup && dnsLookup !== dns.lookup) return dnsLookup(name, onAnswer)
    let isWaiting = true
    const onFound: Lookups.OnAnswer = (error, [first]) => {
      isWaiting = false
      onAnswer(error, first?.address)
    }
    // The address is used for only one query, so a later correction of it is ignored.
    Lookups.lookUp(name, {}, onFound, { attemptTimeout, isWaiting: () => isWaiting, onCorrection: () => {} })
  })

const lookUp = async (
  { dnsLookup, resolveSrv, useSRVRecords }: ClusterOptions,
  address: Address,
  attemptTimeout: number
): Promise<Address> => {
  if (isIP(address.host) !== 0 || dnsLookup === undefined) return address
  const records =
    useSRVRecords && resolveSrv !== undefined
      ? await answerOf<Array<SrvRecord>>((onAnswer) => resolveSrv(address.host, onAnswer))
      : [{ name: address.host, port: address.port, priority: 0 }]
  let failure: unknown
  // Of the records with the same priority, any may be the one that answers.
  for (const { name, port } of records.toSorted((a, b) => a.priority - b.priority || Math.random() - 0.5)) {
    try {
      return { host: await addressOf(name, dnsLookup, attemptTimeout), port }
    } catch (error) {
      failure = error
    }
  }
  throw failure
}

export class StartupNodes {
  private readonly client: Cluster
  private readonly attemptTimeout: number
  /** Maps each resolved address to the name of the startup node that has resolved to it. */
  private readonly namesByAddress = new Map<string, string>()
  /** The lookups that are under way, by the startup node's name. */
  private readonly lookups = new Map<string, Promise<Address>>()
  /** The names of the startup nodes for which a DNS lookup has ended, with or without success. */
  private readonly tried = new Set<string>()

  constructor(client: Cluster, attemptTimeout: number) {
    this.client = client
    this.attemptTimeout = attemptTimeout
  }

  get addresses(): ReadonlyArray<Address> {
    return this.all.map(({ address }) => address)
  }

  /** Resolves the address of a startup node by DNS. Any other address is returned unchanged. */
  async resolve(address: Address): Promise<Address> {
    const { all } = this
    if (!all.some((node) => nameOf(node.address) === nameOf(address))) return address
    // The other startup nodes with options of their own are resolved too, since the Cluster may announce them by IP
    // address, where their options must also apply.
    for (const node of all) if (Object.keys(node.overrides).length > 0) this.lookUp(node.address).catch(() => {})
    return this.lookUp(address)
  }

  /** Gives the own options of the startup node that has this address, or whose name resolves to it. */
  async optionsAt(address: Address): Promise<ClientOptions> {
    const name = nameOf(address)
    const withOptions = this.all.filter(({ overrides }) => Object.keys(overrides).length > 0)
    const byName = new Map(withOptions.map(({ address, overrides }) => [nameOf(address), overrides]))
    while (true) {
      const overrides = byName.get(name) ?? byName.get(this.namesByAddress.get(name) ?? name)
      const pendingLookups = [...this.lookups].filter(([name]) => byName.has(name) && !this.tried.has(name))
      if (overrides !== undefined || pendingLookups.length === 0) return overrides ?? {}
      await Promise.race(pendingLookups.map(([, lookup]) => lookup)).catch(() => {})
    }
  }

  private get all(): ReadonlyArray<StartupNode> {
    return startupNodesOf(this.client).map(read)
  }

  private lookUp(address: Address): Promise<Address> {
    const name = nameOf(address)
    const lookup =
      this.lookups.get(name) ??
      lookUp(this.client.options, address, this.attemptTimeout)
        .then((found) => {
          this.namesByAddress.set(nameOf(found), name)
          return found
        })
        .finally(() => {
          this.lookups.delete(name)
          this.tried.add(name)
        })
    this.lookups.set(name, lookup)
    return lookup
  }
}
