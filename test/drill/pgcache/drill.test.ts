/** The row of the drill of `PgCache` that runs for each change. */
import { suite } from "./suite.ts"

suite("for each change")
