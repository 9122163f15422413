/** The rows of the drill of `PgCache` that only the stage `drill` runs. */
import { suite } from "./suite.ts"

suite("nightly")
