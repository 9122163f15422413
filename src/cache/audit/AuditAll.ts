/**
 * Audits in tests, which compare each cache hit with a fresh load to find a forgotten invalidation. They have two
 * halves: `auditAll` around a test ({@link run}), and `audited` around the layer of a client ({@link audit}).
 *
 * A **finding** is an error that an audit has found. An audited client remembers its `reads`, so that their entries can
 * also be compared with fresh loads when the test ends, even if no later read has hit them.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import * as Auditing from "../context/Auditing.ts"
import * as Audited from "./Audited.ts"
import * as LeftoverEntries from "./LeftoverEntries.ts"
import * as SharedValues from "./SharedValues.ts"

/**
 * Runs a test under audit. `client` is the client in the test's context, if any. However the test ends, the effect dies
 * if there are findings, because a server or a forked fiber may have swallowed the original defect.
 */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>, client: ClientContext | undefined): Effect.Effect<A, E, R> =>
  Effect.acquireUseRelease(
    Effect.map(Auditing.local.get, (outer) => Audited.begin(outer, client)),
    (test) =>
      Effect.gen(function* () {
        const { findings } = test
        // Forgets the reads whose entries are not right even now, so that this test is not blamed for them.
        for (const one of Audited.clientsOf(test)) yield* LeftoverEntries.beforeTest(test, one)
        // The test's fibers inherit the array of findings, by which a hit finds its test.
        const exit = yield* Effect.exit(Auditing.local.locallyWith(self, (outer) => ({ findings, load: outer?.load })))
        test.isEnding = true
        // Entries are checked only after a success, since a failed test may have stopped between a write and its
        // invalidation.
        if (Exit.isSuccess(exit)) for (const one of Audited.clientsOf(test)) yield* LeftoverEntries.afterTest(test, one)
        // `verdicts` are checks that had to wait for the test's end. `missed` has the clients with unaudited hits.
        findings.unshift(...test.verdicts.flatMap((verdict) => verdict()))
        for (const context of test.missed) {
          if (test.clients.size === 0 || test.clients.has(context)) yield* warnOnce(context, unauditedWarning)
        }
        return yield* findings[0] === undefined ? exit : Effect.die(joined(findings[0], findings))
      }),
    (test) => Effect.sync(() => Audited.end(test))
  )

const unauditedWarning =
  "GhostDB auditAll: hits outside the test's own fibers were not audited, such as those of a server that tests share; wrap the cache's layer in GhostDB.audited"

const maxFindingsShown = 10

const joined = (first: Error, findings: ReadonlyArray<Error>): Error => {
  const reports = [...new Set(findings.map(({ message }) => message))]
  return reports.length === 1 ? first : new Error(reports.slice(0, maxFindingsShown).join("\n"))
}

/** Audits a client until the scope closes. */
export const audit = Effect.fnUntraced(function* (context: ClientContext): Effect.fn.Return<void, never, Scope.Scope> {
  Audited.testOf(yield* Auditing.local.get)?.clients.add(context)
  if (Audited.auditedOf(context) !== undefined) return
  const client = yield* Effect.acquireRelease(
    Effect.sync(() => Audited.switchOn(context)),
    () => Effect.sync(() => Audited.switchOff(context))
  )
  // Dies if a caller has changed a value that it read while no test ran, and that a near cache shares among callers.
  yield* Effect.addFinalizer(() => SharedValues.checkOutsideTests(client))
  yield* checkAtClose(context)
})

/**
 * Checks a test's entries when this scope closes. A test that builds its own layers closes them before `auditAll` ends,
 * so the check at the test's end would come too late.
 */
export const checkAtClose = (context: ClientContext): Effect.Effect<void, never, Scope.Scope> =>
  Effect.addFinalizer((exit) =>
    Effect.gen(function* () {
      const client = Audited.auditedOf(context)
      if (client === undefined) return
      const tests = Exit.isSuccess(exit) ? Audited.using(client).filter(({ clients }) => clients.has(context)) : []
      for (const test of tests) yield* LeftoverEntries.afterTest(test, client)
      client.reads.clear()
    })
  )
