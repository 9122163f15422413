/** What an outbox adds to the audits of its cache. None of it runs unless the client comes from `GhostDB.audited`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as AuditAll from "../../cache/audit/AuditAll.ts"
import * as UndeclaredTables from "../../cache/audit/UndeclaredTables.ts"
import * as Service from "../../core/backend/Service.ts"
import { type GhostDB, tag } from "../../GhostDB.ts"
import type { Rule } from "../../tables/declare/Rule.ts"

/**
 * Tells the audits of the outbox's rules. This is a separate layer so that it closes before the outbox, whose scope
 * takes no more work once it is closing.
 */
export const layer = (rules: ReadonlyArray<Rule>): Layer.Layer<never, never, GhostDB> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      if (rules.length === 0) return
      const { context } = Service.backendOf(yield* tag)
      yield* UndeclaredTables.registerRuleStores(
        context,
        rules.flatMap(({ store }) => store ?? [])
      )
      // Once the outbox has closed, nothing applies the records of a test's last writes, and its pool may close too.
      yield* AuditAll.checkAtClose(context)
    })
  )
