/** The rule of each release's `outbox-namespaces.sql`, whose rows name their tenant in the column `team`. */
import { Schema } from "effect"
import { patient } from "./namedStores.ts"
import type { Release } from "./releases.ts"

/** The rule and its stores, as a program of this release has them. It ends a name by its key, and a list by a tag. */
export const ofTenants = ({ GhostDB, Outbox }: Release) => {
  const names = GhostDB.store("name", Schema.String, { ...patient, namespace: "optional" })
  const lists = GhostDB.store("list", Schema.String, { ...patient, namespace: "optional", tags: ["users"] })
  const rule = Outbox.rule({
    name: "tenants",
    table: "users",
    columns: { id: Schema.String, team: Schema.NullOr(Schema.String) },
    store: names,
    keys: ({ id }) => [id],
    tags: () => ["users"],
    namespace: ({ team }) => team
  })
  return { names, lists, rules: [rule] }
}
