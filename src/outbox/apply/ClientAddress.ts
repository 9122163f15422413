/** Tells from their configurations whether two SQL clients connect to one database, without a query on either. */
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import { addressOf, type ConnectionTarget } from "../../tables/driver/Hooked.ts"

type Config = Readonly<Partial<Record<"url" | "host" | "port" | "path" | "database" | "username" | "stream", unknown>>>

/** The text in the public `PgClient.TypeId`, which is not imported because a program need not have that package. */
const typeId = "@effect/sql-pg/PgClient"

/** The configuration of a `PgClient`. The clients of other databases have members of the same names. */
const configOf = (client: object): Config | undefined =>
  Reflect.ownKeys(client).some((key) => String(key).includes(typeId)) && Predicate.hasProperty(client, "config")
    ? Object(client.config)
    : undefined

/** A URL that cannot be parsed, as for a socket, counts as the host. */
const targetOf = (text: string): ConnectionTarget => {
  if (!URL.canParse(text)) return { host: text }
  const { hostname, pathname, port, searchParams, username } = new URL(text)
  return {
    host: searchParams.get("host") ?? hostname,
    port: searchParams.get("port") ?? port,
    database: searchParams.get("dbname") ?? pathname.slice(1),
    user: searchParams.get("user") ?? username.replaceAll("%40", "@")
  }
}

const addressIn = (config: Config): string => {
  const url = Redacted.isRedacted(config.url) ? targetOf(String(Redacted.value(config.url))) : {}
  // Drivers differ in whether the URL or a member counts, so both are kept if they disagree.
  const both = (...values: ReadonlyArray<unknown>) => [...new Set(values.filter(Boolean).map(String))].join()
  const user = both(url.user, config.username)
  return addressOf({
    host: both(url.host, config.host, config.path),
    port: both(url.port, config.port) || 5432,
    database: both(url.database, config.database) || user,
    user
  })
}

/** Makes the test of whether another SQL client is a `PgClient` with the address of this one. */
export const sameAs = (own: object): ((client: object) => boolean) => {
  const known = new WeakMap<object, boolean>()
  const compare = (one: Config | undefined, other: Config | undefined) =>
    one !== undefined && other !== undefined && one.stream === other.stream && addressIn(one) === addressIn(other)
  return (client) => {
    const isSame = known.get(client) ?? compare(configOf(own), configOf(client))
    known.set(client, isSame)
    return isSame
  }
}
