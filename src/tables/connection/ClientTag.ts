/** The tag of Effect's SQL client. It is made from its key, so that a program with a driver needs no `@effect/sql`. */
import type * as SqlClient from "@effect/sql/SqlClient"
import * as Context from "effect/Context"
import { clientKey } from "../../core/runtime/EffectInternals.js"

export const clientTag = /* @__PURE__ */ Context.GenericTag<SqlClient.SqlClient>(clientKey)
