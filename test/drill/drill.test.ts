/** The cases of the drill that run for each change. */
import { suite } from "./suite.ts"
import { forEachChange } from "./table.ts"

suite(forEachChange)
