/** A result belongs to the definition that has made it, and not to its name. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import type { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import { inLayer, ofUser } from "../queries.ts"
import { isolated, serverLayer, start, users } from "../support.ts"

/** All these closures have one text. */
const giving = (name: string, value: string, options: { version?: number; local?: boolean } = {}) =>
  PgCache.query(name, (_: number) => Effect.delay(Effect.succeed(value), 1), { ...ofUser, ...options })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query", (it) => {
    it.effect("takes neither the entry nor the running load of another with its name", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const both = Effect.all([giving("twice", "a")(1), giving("twice", "b")(1)], { concurrency: 2 })
          assert.deepStrictEqual((yield* Effect.all([both, both])).flat(), ["a", "b", "a", "b"])
          assert.include(yield* PgCache.stats, { hits: 2, loads: 2 })
        })
      ).pipe(isolated)
    )

    it.effect("that is defined for each request never hits, says so once, and stays within maxBytes", () =>
      inLayer(
        (logged) =>
          Effect.gen(function* () {
            for (let at = 0; at < 100; at++) assert.strictEqual(yield* giving("anew", `${at}`)(1), `${at}`)
            const { bytes, hits } = yield* PgCache.stats
            assert.strictEqual(hits, 0)
            assert.isAtMost(bytes, 20_000)
            assert.lengthOf(logged("defined more than once"), 1)
          }),
        { maxBytes: 20_000 }
      ).pipe(isolated)
    )

    it.effect("that is defined once for each layer causes no warning", () =>
      Effect.forEach(["a", "b"], (value) =>
        inLayer((logged) => Effect.map(giving("each", value)(1), () => assert.isEmpty(logged("GhostDB"))))
      ).pipe(isolated)
    )

    type Process = (read: Effect.Effect<unknown, never, PgCache.PgCache>) => Effect.Effect<unknown, never, GhostDB>

    /** Runs a test with two processes of one release, and checks the warnings of both. */
    const shared = (
      title: string,
      release: string | undefined,
      test: (one: Process, other: Process) => Effect.Effect<void, never, GhostDB | Scope.Scope | SqlClient.SqlClient>,
      warnings: ReadonlyArray<RegExp>
    ) =>
      it.effect(title, () =>
        Effect.gen(function* () {
          const { layer: logger, lines } = recorder()
          const process = Effect.map(
            start(PgCache.layerShared([users], { release })),
            (inside): Process =>
              (read) =>
                Effect.tap(inside(Effect.provide(read, logger)), GhostDB.awaitIdle)
          )
          yield* test(yield* process, yield* process)
          assert.lengthOf(lines, warnings.length)
          for (const [at, warning] of warnings.entries()) assert.match(lines[at]!.text, warning)
        }).pipe(Effect.provide(GhostDBTest), isolated)
      )

    shared(
      "whose name is taken twice is not shared, whichever definition a process calls first",
      "1",
      Effect.fnUntraced(function* (one, other) {
        const define = () => [giving("q", "a"), giving("q", "b")] as const
        const [[a], [, b]] = [inOwnProcess(define), inOwnProcess(define)]
        assert.deepStrictEqual([yield* one(a(1)), yield* other(b(1))], ["a", "b"])
      }),
      [/defined more than once/, /defined more than once/]
    )

    shared(
      "forgets what the servers have given it once its name is taken again",
      "1",
      Effect.fnUntraced(function* (one, other) {
        const [a, b] = [inOwnProcess(() => giving("late", "a")), giving("late", "b")]
        yield* other(giving("start", "", { local: true })(1))
        yield* Effect.all([one(a(1)), other(b(1))])
        assert.include(yield* other(PgCache.stats), { hits: 1 })
        giving("late", "a")
        assert.strictEqual(yield* other(b(1)), "b")
      }),
      [/defined more than once/]
    )

    shared(
      "with neither a release nor a version stays in its process, which says once how to share it",
      undefined,
      Effect.fnUntraced(function* (one, other) {
        const [old, next] = [inOwnProcess(() => giving("q", "old")), inOwnProcess(() => giving("q", "new"))]
        assert.deepStrictEqual([yield* one(old(1)), yield* other(next(1))], ["old", "new"])
        yield* one(Effect.all([old(1), old(2), giving("further", "")(1)]))
        assert.include(yield* one(PgCache.stats), { hits: 1 })
      }),
      [/the option release/, /the option release/]
    )

    shared(
      "needs no release if it has a version, or is local",
      undefined,
      Effect.fnUntraced(function* (one, other) {
        const versioned = giving("versioned", "a", { version: 1 })
        yield* Effect.all([one(versioned(1)), other(versioned(1)), one(giving("local", "", { local: true })(1))])
        assert.include(yield* other(PgCache.stats), { hits: 1, loads: 0 })
      }),
      []
    )
  })
})
