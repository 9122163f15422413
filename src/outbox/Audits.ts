/** What an outbox adds to the audits of its cache. Nothing of it runs unless the client is that of `GhostDB.audited`. */
import * as SqlClient from "@effect/sql/SqlClient"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Service from "../backend/Service.js"
import * as AuditAll from "../cache/audit/AuditAll.js"
import * as Undeclared from "../cache/audit/Undeclared.js"
import { type GhostDB, tag } from "../GhostDB.js"
import * as Names from "./Names.js"
import type { Rule } from "./Rule.js"
import * as TablesRead from "./TablesRead.js"
import { observe } from "./Transformer.js"

/** This is a layer of its own so that it closes before the outbox, whose scope takes no more work once it is closing. */
export const layer = (rules: ReadonlyArray<Rule>): Layer.Layer<never, never, GhostDB | SqlClient.SqlClient> =>
  Layer.scopedDiscard(
    Effect.gen(function* () {
      if (rules.length === 0) return
      const [sql, { context }] = [yield* SqlClient.SqlClient, Service.backendOf(yield* tag)]
      const listed = rules.filter(({ kinds }) => kinds !== undefined).map(Names.table)
      yield* Undeclared.watch(context, {
        observe,
        ask: (statements, declared) => TablesRead.ask(sql, statements, { declared, listed }),
        hasTables: listed.length > 0,
        stores: rules.flatMap(({ store }) => store ?? [])
      })
      // Once the outbox has closed, nothing applies the notes of a test's last writes, and its pool may close too.
      yield* AuditAll.checkAtClose(context)
    })
  )
