/** The cases of the drill that only the stage `drill` runs. */
import { suite } from "./suite.ts"
import { nightly } from "./table.ts"

suite(nightly)
