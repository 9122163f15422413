/**
 * Computes the fingerprints of the declared tables (those of `Outbox.table`) from an `Installation`, which is one
 * reading of the database's catalog. Triggers write a change record for changed rows, to one queue for each table. A
 * fingerprint is a text that changes when rows may have changed without a record, as by a restore or while a trigger
 * was disabled. The cache stores the fingerprints, and `Reconciler.ts` invalidates a table's entries when they differ.
 */

import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import * as Sha256 from "../../../core/model/Sha256.ts"
import type { Rule } from "../../../tables/declare/Rule.ts"
import * as TableTags from "../../../tables/declare/TableTags.ts"
import * as Names from "../../declare/Names.ts"
import type { Installation } from "../Installation.ts"
import * as LostCommits from "../LostCommits.ts"
import * as ColumnFingerprints from "./ColumnFingerprints.ts"
import type { Fingerprint } from "./Fingerprint.ts"
import type * as Reconciler from "./Reconciler.ts"

/**
 * Whether each change of the table gives this cache a record: its triggers work, and no other table shares its queue,
 * whose programs could take the records. A `Rule` is one declaration of a table, with the columns to record.
 */
export const isReliable = ({ name }: Rule, { broken, shared }: Installation): boolean =>
  !broken.includes(name) && !shared.has(name)

/** Whether another cache owns the table's queue, and so gets its records instead of this one. */
export const isNonOwner = ({ name }: Rule, { ownerStatus }: Installation): boolean =>
  ownerStatus.unowned.includes(Names.queue(name))

export const hash = (parts: unknown): string => Sha256.hex(JSON.stringify(parts)).slice(0, 32)

/**
 * A text that changes when the database may have lost commits or records. A clean restart looks like the start of an
 * old copy, so it counts too, unless the user has set `trustsRestarts`. `file` is that of the table of records, which
 * gets a new one when it is truncated.
 */
export const historyOf = ({ file, serverInfo }: Installation, trustsRestarts: boolean): string =>
  `${trustsRestarts ? LostCommits.lineageOf(serverInfo) : LostCommits.identityOf(serverInfo)} ${file}`

/**
 * A hash of the server's last recovery, as after a crash, which may have lost commits. A clean restart makes the server
 * forget it, but must invalidate nothing, so it is then undefined, and is not compared. It is also undefined if
 * restarts are not trusted, since {@link historyOf} then covers recoveries.
 */
export const recoveryOf = ({ serverInfo }: Installation, trustsRestarts: boolean): string | undefined =>
  trustsRestarts && serverInfo.recovery !== undefined ? hash([serverInfo.recovery, serverInfo.startedAt]) : undefined

/**
 * The fingerprint that all `declarations` of a table share. Besides {@link historyOf}, it covers the table's identity
 * and partitions (`members`), and the last time that a trigger failed to write a record. Some open transactions may
 * still commit that unrecorded change, and are **in doubt**. It has the bound on their ids and their number, and so
 * changes whenever one ends: even a process that starts after the last has ended finds a difference.
 */
const ofTable = (queue: string, declarations: ReadonlyArray<Rule>, found: Installation, history: string) => {
  const { declared, inDoubt, lastLoss } = found
  const members = [...new Set(declarations.map(({ name }) => declared.get(name)?.members ?? ""))].sort()
  const doubt = inDoubt === undefined ? [] : [inDoubt.below, inDoubt.open]
  return { key: ReservedKeys.ofOutbox(queue), value: hash([history, lastLoss?.at, members, ...doubt]) }
}

/**
 * The fingerprint of one declaration's triggers, and of which columns really have their declared kinds, such as
 * `"integer"` (`exact`). It has its own key, so that a deploy which declares other columns does not change it.
 */
const ofDeclaration = (rule: Rule, found: Installation): Fingerprint => {
  const { exact, triggers } = found.declared.get(rule.name) ?? {}
  const kinds = rule.columns.map((column) => rule.kinds?.get(column))
  const value = hash([triggers, exact?.toSorted(), isReliable(rule, found)])
  return { key: ReservedKeys.ofOutbox([rule.name, ...kinds].join(":")), value }
}

/** If this cache owns the queue, the fingerprint that changes when another cache has taken some of its records. */
const ofOwnership = (queue: string, { ownerStatus }: Installation): ReadonlyArray<Fingerprint> => {
  const value = ownerStatus.held.get(queue)?.mark
  return value === undefined ? [] : [{ key: ReservedKeys.ofOutbox(`${queue}/claim`), value }]
}

/** Each declared table's fingerprints, and the `tags` whose expiry invalidates all entries that have read it. */
export const tableStatesOf = (
  rules: ReadonlyArray<Rule>,
  found: Installation,
  trustsRestarts: boolean
): ReadonlyArray<Reconciler.TableState> => {
  const [history, recovery] = [historyOf(found, trustsRestarts), recoveryOf(found, trustsRestarts)]
  const byQueue = Map.groupBy(rules, ({ name }) => Names.queue(name))
  return rules.map((rule) => {
    const queue = Names.queue(rule.name)
    const declarations = byQueue.get(queue) ?? []
    const columns = declarations.flatMap(({ name }) => found.declared.get(name)?.columns ?? [])
    return {
      tags: TableTags.keysOfAllReaders(rule),
      fingerprints: [
        ofTable(queue, declarations, found, history),
        ofDeclaration(rule, found),
        // An `ALTER TABLE` can change values, and fires no trigger.
        ColumnFingerprints.of(queue, columns),
        ...(recovery === undefined ? [] : [{ key: ReservedKeys.ofOutbox(`${queue}/recovery`), value: recovery }]),
        ...ofOwnership(queue, found)
      ],
      isReliable: isReliable(rule, found),
      isNonOwner: isNonOwner(rule, found)
    }
  })
}

/**
 * Compares two readings of the database, to tell what this process must do about a table:
 *
 * - `"in place"`: if its fingerprints have changed, rely on another process's invalidation, or else invalidate it.
 * - `"moved"`: if they have changed, invalidate it. This process may have stored old values after another has done so.
 * - `"rewound"`: invalidate it in any case, since commits are lost.
 */
export const changeOf = (earlier: Installation, later: Installation, trustsRestarts: boolean): Reconciler.Change => {
  // If restarts are trusted, the start of an old copy of the database changes no fingerprint. But the copy has lower
  // transaction ids (`horizon`) until writes have caught up.
  if (trustsRestarts && earlier.serverInfo.startedAt !== later.serverInfo.startedAt && later.horizon < earlier.horizon)
    return "rewound"
  // Old values can be stored while transactions are in doubt, or if the two databases have run side by side.
  return earlier.inDoubt === undefined && LostCommits.isSuccessor(earlier, later) ? "in place" : "moved"
}
