/** A few programs of the model of `PgCache`, and one planted fault of each kind. */
import { describe } from "@effect/vitest"
import { findsFaults, findsNothing } from "../lab/model/pgcache/suite.js"
import { isInstalled } from "../support/postgres.js"

describe.skipIf(!isInstalled)("the model of PgCache", () => {
  findsNothing([1, 6])
  findsFaults(["a load does not inherit the rows of an inner query", "each note drops all entries"])
})
