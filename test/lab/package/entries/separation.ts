/** The separation of users on PGlite, for each runtime. It prints its findings. */
import { PGlite } from "@electric-sql/pglite"
import { check, setUp } from "../../../support/separation.ts"

const PgCache = await import("effect-ghostdb/PgCache")

const [users, driver] = [PgCache.table("users", { id: "integer" }), PgCache.driver(new PGlite())]
await driver.exec(setUp)
await driver.exec(PgCache.migration([users]))

const find = async (id: number) =>
  (await driver.query<{ name: string }>("select name from users where id = $1", [id])).rows[0]?.name ?? ""

console.log(JSON.stringify(await check(PgCache, users, PgCache.layer([users], { driver }), find)))
await driver.close()
