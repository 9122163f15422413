/** Finds out by trial whether the Sentinels need a password and TLS, where the options do not say. */
import type { ConnectionOptions } from "node:tls"
import * as Redacted from "effect/Redacted"
import type { Redis } from "ioredis"
import type { RedisOptions } from "../RedisOptions.js"
import type { ServerUrl } from "../ServerUrl.js"
import { isWithoutSentinel } from "./Faults.js"

/** Configures the connections to the Sentinels of a client that has not connected yet. */
export const follow = (
  client: Redis,
  { isEncrypted, password, username }: ServerUrl,
  { sentinelPassword, sentinelTls, sentinelUsername }: RedisOptions,
  tls: ConnectionOptions
): void => {
  // `ioredis` reads these options again for each Sentinel, so a change applies to the next attempt.
  const { options } = client
  const logIn = (username: string | undefined, password: string | undefined) =>
    Object.assign(options, { sentinelUsername: username, sentinelPassword: password })
  const encrypt = (isEncrypted: boolean) => Object.assign(options, { sentinelTLS: isEncrypted ? tls : undefined })
  encrypt(sentinelTls ?? (isEncrypted && sentinelPassword !== undefined))
  if (sentinelPassword !== undefined) logIn(sentinelUsername, Redacted.value(sentinelPassword))
  client.on("sentinelError", ({ message }: Error) => {
    const isSafe = options.sentinelTLS !== undefined || !isEncrypted || sentinelTls === false
    if (sentinelPassword !== undefined || !message.includes("NOAUTH") || !isSafe) return
    if (password === undefined) logIn(sentinelUsername ?? options.username, options.password)
    else logIn(sentinelUsername ?? username, password)
  })
  if (!isEncrypted || sentinelTls !== undefined || sentinelPassword !== undefined) return
  // The Sentinels may differ from the servers in TLS, so attempts alternate. No password is sent without TLS.
  client.on("error", (error) => {
    if (!isWithoutSentinel(error) || error.message.includes("NOAUTH")) return
    logIn(undefined, undefined)
    encrypt(options.sentinelTLS === undefined)
  })
}
