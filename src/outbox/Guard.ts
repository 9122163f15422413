/**
 * Keeps readers of declared tables on the safe side of what the catalog says. They rely only on triggers that work and on
 * columns of the declared kinds, and they are invalidated when a change may have left no note.
 */
import * as Effect from "effect/Effect"
import { quoted } from "../model/shown.js"
import { apply, type Target } from "./Apply.js"
import type { Installation } from "./Installation.js"
import * as Kinds from "./Kinds.js"
import * as Names from "./Names.js"
import type { Rule } from "./Rule.js"
import * as TableTags from "./TableTags.js"

export interface Settings {
  readonly rules: ReadonlyArray<Rule>
  readonly targets: ReadonlyArray<Target>
  /** What the layer has found at its start. */
  readonly installation: Installation
}

export interface Guard {
  /** The tables whose triggers work, each with the columns by which readers can narrow it. */
  readonly tables: () => ReadonlyMap<string, ReadonlySet<string>>
  readonly onChecked: (installation: Installation) => Effect.Effect<void>
}

const tablesOf = (rules: ReadonlyArray<Rule>, { broken, declared }: Installation) => {
  const tables = new Map<string, ReadonlySet<string>>()
  for (const rule of rules.filter(({ name }) => !broken.includes(name))) {
    const id = Names.table(rule)
    const exact = (declared.get(rule.name)?.exact ?? []).map((column) => Kinds.nameOf(column, rule.kinds?.get(column)))
    tables.set(id, new Set([...(tables.get(id) ?? []), ...exact]))
  }
  return tables
}

/** A text that changes when a change of the table may have left no note, or a column's values have got other texts. */
const markOf = ({ name }: Rule, { declared, lastLoss }: Installation) =>
  JSON.stringify([declared.get(name)?.triggers, declared.get(name)?.exact, lastLoss?.at])

/** Logs what the user should change. */
const advise = (rules: ReadonlyArray<Rule>, { declared }: Installation) =>
  Effect.gen(function* () {
    const own = new Set(rules.map(({ name }) => name))
    for (const rule of rules) {
      const { exact = [], rules: installed = [] } = declared.get(rule.name) ?? {}
      for (const [column, kind] of rule.kinds ?? []) {
        if (exact.includes(column)) continue
        yield* Effect.logWarning(
          `GhostDB outbox: the column ${quoted(column)} of ${Names.table(rule)} does not have a type of the kind ${quoted(kind)}, or has a nondeterministic collation, so its readers depend on the whole table`
        )
      }
      for (const other of installed.filter((name) => !own.has(name))) {
        own.add(other)
        yield* Effect.logInfo(
          `GhostDB outbox: ${Names.table(rule)} also has triggers for other columns. When no process uses them, run the SQL of Outbox.removal(${quoted(other)})`
        )
      }
    }
  })

export const make = ({ installation, rules: all, targets }: Settings): Effect.Effect<Guard> =>
  Effect.gen(function* () {
    const rules = all.filter(({ kinds }) => kinds !== undefined)
    yield* advise(rules, installation)
    let tables = tablesOf(rules, installation)
    const marks = new Map(rules.map((rule) => [rule, markOf(rule, installation)]))
    const onChecked = (checked: Installation) =>
      Effect.gen(function* () {
        tables = tablesOf(rules, checked)
        for (const rule of rules) {
          const mark = markOf(rule, checked)
          const target = targets.find((one) => one.rule.name === Names.queue(rule.name))
          // Other processes may still store values of a broken table, until their next check.
          if (target === undefined || (mark === marks.get(rule) && !checked.broken.includes(rule.name))) continue
          const { outage } = yield* apply(target, [TableTags.unknownRows])
          if (outage !== undefined) return
          marks.set(rule, mark)
        }
      })
    return { tables: () => tables, onChecked }
  })
