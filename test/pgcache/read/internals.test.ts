/** Without any one of the private members that the package uses, hits are lost, and no result is wrong. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { isInstalled } from "../../support/postgres.ts"
import { type Changes, runChanged } from "../../support/renamed.ts"
import { connect, Server, serverLayer } from "../support.ts"

interface Case {
  readonly changes?: Changes
  /** Code that runs before the program. */
  readonly before?: string
  readonly flags?: ReadonlyArray<string>
  /** Some of the checks that lose hits. None does if this is empty. */
  readonly uncached: ReadonlyArray<string>
  readonly warning?: RegExp
}

const withoutModule = (name: string) => `
  const other = process.getBuiltinModule
  process.getBuiltinModule = (name) => (name === "${name}" ? undefined : other(name))`

const all = ["a storage", "a service", "Effect SQL"]

const cases: Record<string, Case> = {
  "any change": { uncached: [] },
  "the async context frame": { flags: ["--no-async-context-frame"], uncached: [] },
  "node:async_hooks": { before: withoutModule("node:async_hooks"), uncached: all, warning: /can be hooked/ },
  "a class that can be hooked": {
    before: `Object.freeze(process.getBuiltinModule("node:async_hooks").AsyncLocalStorage.prototype)`,
    uncached: all,
    warning: /can be hooked/
  },
  "node:util": { before: withoutModule("node:util"), uncached: all, warning: /isProxy/ },
  "a fiber's async context": {
    changes: { 'new AsyncResource("effect/Fiber")': "undefined" },
    uncached: all,
    warning: /async context of a fiber/
  },
  "a fiber's stack": { changes: { "._stack": "._frames" }, uncached: [], warning: /_stack/ },
  "a fiber's supervisor": {
    changes: { "this.supervisor": "this.watcher", ".supervisor?.on": ".watcher?.on" },
    uncached: [],
    warning: /supervisor/
  },
  "a fiber's children": { changes: { "._children": "._forks" }, uncached: ["together"], warning: /_children/ },
  "a fiber's state": { changes: { "._running": "._isBusy" }, uncached: [] },
  "the global of the running fiber": {
    changes: { "~effect/Fiber/currentFiber": "~effect/Fiber/running" },
    uncached: []
  },
  "a resolver's scheduler": {
    changes: { "batch.delayEffect, {": "batch.delayEffect, void {" },
    uncached: ["a query in runPromise"],
    warning: /scheduler/
  },
  "a context's overlay": { changes: { overlay: "added" }, uncached: [] },
  "a context's map": {
    changes: { "makeFlat(void 0, mapUnsafe,": "makeFlat(void 0, new Map(mapUnsafe)," },
    uncached: [],
    warning: /the map in which/
  },
  "a statement's compiler": {
    changes: { "self.compiler": "self.printer", "this.compiler.": "this.printer." },
    uncached: ["Effect SQL"]
  },
  "a statement's method": { changes: { "effect.sql.method": "effect.sql.way" }, uncached: [] }
}

let databases = 0

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("no caller gets another's result", (it) => {
    for (const [lacking, { before = "", changes = {}, flags, uncached, warning }] of Object.entries(cases))
      it.effect(`without ${lacking}`, () =>
        Effect.gen(function* () {
          const [server, pathname] = [yield* Server, `internals_${databases++}`]
          yield* (yield* connect(server, "postgres")).unsafe(`create database ${pathname}`)
          const { href } = Object.assign(new URL(server.url), { pathname })
          const preload = `globalThis.DATABASE = ${JSON.stringify(href)}\n${before}`
          const found = yield* Effect.promise(() => runChanged("separation", changes, preload, flags))
          assert.deepStrictEqual(found.wrong, [])
          if (uncached.length === 0) assert.deepStrictEqual(found.uncached, [])
          else assert.includeMembers(found.uncached, [...uncached])
          if (warning === undefined) assert.deepStrictEqual(found.missing, [])
          else assert.match(found.missing.join(), warning)
        }).pipe(Effect.scoped)
      )
  })
})
