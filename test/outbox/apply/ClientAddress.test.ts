/** Which SQL clients count as connected to a layer's database. Only their transactions are asked for their records. */
import { PgClient } from "@effect/sql-pg"
import { expect, it } from "@effect/vitest"
import { Redacted } from "effect"
import { sameAs } from "../../../src/outbox/apply/ClientAddress.ts"

const client = (config: string | object) => ({
  [PgClient.TypeId]: PgClient.TypeId,
  config: typeof config === "string" ? { url: Redacted.make(config) } : config
})

const shop = "postgres://app:secret@db/shop"

it.each<[string | object, string | object, boolean]>([
  [shop, "postgresql://outbox:other@db:5432/shop?application_name=outbox", true],
  [shop, { host: "db", database: "shop", maxConnections: 2 }, true],
  ["postgres://app@/shop?host=/run", "postgres://app@/shop?host=/run", true],
  [{}, {}, true],
  [shop, "postgres://app@db/billing", false],
  [shop, "postgres://app@db:6432/shop", false],
  [shop, `${shop}?host=other`, false],
  [shop, { url: Redacted.make(shop), database: "billing" }, false],
  ["postgres://shop@db", "postgres://billing@db", false],
  ["postgres://app.one@pooler/postgres", "postgres://app.two@pooler/postgres", false],
  [{ stream: () => 1 }, { stream: () => 2 }, false]
])("%j and %j are one address: %s", (own, other, isSame) => {
  expect(sameAs(client(own))(client(other))).toBe(isSame)
})

it("a client of another kind of database has no address", () => {
  expect([sameAs(client({}))({ config: {} }), sameAs({})({})]).toEqual([false, false])
})
