/** Makes the `Deployment` that a Redis layer's options describe: one server, a group under Sentinel, or a Cluster. */
import type { ConnectionOptions } from "node:tls"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import * as Pem from "../../core/model/Pem.ts"
import type { Credentials } from "../connection/Connection.ts"
import * as ClusterDiscovery from "../discovery/ClusterDiscovery.ts"
import { type Address, nameOf } from "../discovery/MasterSource.ts"
import * as Sentinels from "../discovery/Sentinels.ts"
import { plainClientProblem, type RedisOptions, urlsOf } from "../RedisOptions.ts"
import * as ServerUrl from "../ServerUrl.ts"
import type { Deployment } from "./Deployment.ts"
import type { Run } from "./Login.ts"
import * as Login from "./Login.ts"
import * as OfClient from "./OfClient.ts"

const tlsOf = ({ tls: { ca, cert, key, rejectUnauthorized, servername } }: Settings): ConnectionOptions => ({
  ...(ca === undefined ? {} : { ca: typeof ca === "string" ? Pem.normalized(ca) : ca.map(Pem.normalized) }),
  ...(cert === undefined ? {} : { cert: Pem.normalized(cert) }),
  ...(key === undefined ? {} : { key: Pem.normalized(Redacted.value(key)) }),
  ...(servername === undefined ? {} : { servername }),
  ...(rejectUnauthorized === undefined ? {} : { rejectUnauthorized })
})

/**
 * Describes the first TLS option whose PEM text is empty or cut off. With an empty `ca`, Node.js would silently trust
 * the system's authorities instead.
 */
const certificateProblem = ({ tls: { ca = [], cert, key } }: Settings): string | undefined => {
  const problems = (option: string, texts: string | ReadonlyArray<string>, kind: Pem.Kind) =>
    [texts]
      .flat()
      .flatMap((text) => Pem.incompleteness(Pem.normalized(text), kind) ?? [])
      .map((problem) => `tls.${option} ${problem}`)
  return [
    ...problems("ca", ca, "certificate"),
    ...problems("cert", cert ?? [], "certificate"),
    ...problems("key", key === undefined ? [] : Redacted.value(key), "private key")
  ][0]
}

/** Finds out by trial whether the Sentinels need a password and TLS, where the options do not say. */
const sentinelDialer = (
  { sentinelPassword, sentinelTls, sentinelUsername }: RedisOptions,
  url: ServerUrl.ServerUrl,
  tls: ConnectionOptions,
  serverCredentials: () => Promise<Credentials>
): Pick<Sentinels.SentinelOptions, "dial" | "onFailure"> => {
  let isEncrypted = sentinelTls ?? (url.isEncrypted && sentinelPassword !== undefined)
  let logsIn = false
  const withSentinelUser = ({ password, renew, username }: Credentials): Credentials => ({
    username: sentinelUsername ?? username,
    password,
    renew: renew && (() => renew().then(withSentinelUser))
  })
  const login = async () => {
    if (sentinelPassword !== undefined) return withSentinelUser({ password: Redacted.value(sentinelPassword) })
    return logsIn ? withSentinelUser(url.password === undefined ? await serverCredentials() : url) : {}
  }
  return {
    dial: async (address) => ({ ...address, ...(isEncrypted ? { tls } : {}), ...(await login()) }),
    onFailure: (needsPassword) => {
      // Behind a rediss:// URL, no password is sent without TLS.
      if (needsPassword) logsIn = isEncrypted || !url.isEncrypted || sentinelTls === false
      else if (url.isEncrypted && sentinelTls === undefined && sentinelPassword === undefined) {
        // The Sentinels may differ from the servers in TLS, so attempts alternate.
        logsIn = false
        isEncrypted = !isEncrypted
      }
    }
  }
}

const ofUrls = (
  options: RedisOptions,
  first: ServerUrl.ServerUrl,
  seeds: ReadonlyArray<Address>,
  settings: Settings,
  run: Run
): Deployment => {
  const { cluster = false, password = first.password, sentinel, username = first.username } = options
  const tls = tlsOf(settings)
  const login = Login.make(username, password, settings, run)
  const dial = async (address: Address) => ({
    ...address,
    ...(first.isEncrypted ? { tls } : {}),
    ...(await login.credentials())
  })
  const translate = (address: Address) => address
  const common = {
    settings,
    db: first.db,
    isCluster: cluster,
    isUnderSentinel: sentinel !== undefined,
    dial,
    login,
    translate
  }
  if (sentinel !== undefined) {
    const group = { name: sentinel, seeds, discoversPeers: true, translate }
    const source = Sentinels.source({ ...group, ...sentinelDialer(options, first, tls, login.credentials) })
    return { ...common, name: `redis://${sentinel}`, source }
  }
  const only = { host: first.host, port: first.port }
  return {
    ...common,
    name: nameOf(only),
    source: cluster ? ClusterDiscovery.source({ seeds: () => seeds, dial, translate }) : only
  }
}

/**
 * Checks the options, and gives a function that makes their deployment. A failure says in one line what is wrong, and
 * shows no URL, since that may hold a password.
 */
export const resolve = (options: RedisOptions, settings: Settings): Result.Result<(run: Run) => Deployment, string> => {
  const { client, cluster = false, sentinel, url } = options
  if (client !== undefined) {
    if (url !== undefined) return Result.fail("client and url exclude each other")
    const problem = plainClientProblem(client, options)
    return problem === undefined ? Result.succeed(() => OfClient.deploymentOf(client, settings)) : Result.fail(problem)
  }
  return Result.flatMap(Result.all(urlsOf(options)), (urls): Result.Result<(run: Run) => Deployment, string> => {
    const [first] = urls
    if (first === undefined) return Result.fail(ServerUrl.expected)
    if (cluster && sentinel !== undefined) return Result.fail("cluster and sentinel exclude each other")
    if (urls.length > 1 && !cluster && sentinel === undefined) {
      return Result.fail("several URLs need cluster: true, or sentinel with the name of the servers")
    }
    const usesTls = first.isEncrypted || options.sentinelTls === true
    const problem = Pem.keyProblem(settings.tls.key) ?? (usesTls ? certificateProblem(settings) : undefined)
    if (problem !== undefined) return Result.fail(problem)
    const seeds = urls.map(({ host, port }) => ({ host, port }))
    return Result.succeed((run) => ofUrls(options, first, seeds, settings, run))
  })
}
