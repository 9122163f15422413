/** The commands `expire` and `clear`, which invalidate many entries. */
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { GhostDB } from "../../GhostDB.ts"
import { type CacheOptions, underPrefix, withClient } from "../connect/client.ts"
import { warningRole } from "../connect/ringNotes.ts"
import * as ExpireTags from "../entries/ExpireTags.ts"
import { tenantOf } from "../line/tenant.ts"
import { NegativeAnswer } from "../terminal/exit.ts"
import { escapeControls, print, printNote, toJson } from "../terminal/output.ts"

interface Options {
  readonly connection: CacheOptions
  readonly json: boolean
  readonly namespace: Option.Option<string>
}

const invalidate = Effect.fnUntraced(function* <A, E>(
  { connection, namespace }: Options,
  run: (db: GhostDBService, scope: ExpireTags.Scope) => Effect.Effect<A, E>
) {
  // The role warns if running programs map keys to other nodes than this command, and so may miss the invalidation.
  const role = warningRole()
  const owner = yield* tenantOf(namespace)
  const scope = { namespace, owner, underPrefix: yield* underPrefix(connection), hasOtherRing: role.hasWarned }
  return yield* withClient(
    connection,
    Effect.flatMap(GhostDB, (db) => run(db, scope)),
    { role }
  )
})

/** With `json` it prints no notes, since the JSON document has them. */
const conclude = Effect.fnUntraced(function* (outcomes: ReadonlyArray<ExpireTags.Outcome>, json: boolean) {
  const notes = outcomes.flatMap(({ note }) => note ?? [])
  if (!json) for (const note of notes) yield* printNote(`ghostdb: ${escapeControls(note)}`)
  if (!outcomes.every(ExpireTags.isSuccess)) return yield* new NegativeAnswer({ message: "" })
})

export const expire = Effect.fnUntraced(function* (options: Options & { readonly tags: ReadonlyArray<string> }) {
  const tags = yield* invalidate(options, (db, scope) => ExpireTags.tags(db, scope, options.tags))
  const lines = tags.map(({ result, tag }) => (options.tags.length === 1 ? result : `${result} ${toJson(tag)}`))
  yield* print(options.json ? toJson({ tags }) : lines.join("\n"))
  yield* conclude(tags, options.json)
})

export const clear = Effect.fnUntraced(function* (options: Options & { readonly name: string }) {
  const outcome = yield* invalidate(options, (db, scope) => ExpireTags.store(db, scope, options.name))
  yield* print(options.json ? toJson({ store: options.name, ...outcome }) : outcome.result)
  yield* conclude([outcome], options.json)
})
