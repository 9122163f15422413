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
 * A hash of the server's last recovery, as after a crash, which may have lost commits. The list is empty if the server
 * knows of none, or if restarts are not trusted, since {@link historyOf} then covers recoveries.
 */
export const recoveryOf = ({ serverInfo }: Installation, trustsRestarts: boolean): ReadonlyArray<string> =>
  trustsRestarts && serverInfo.recovery !== undefined ? [hash([serverInfo.recovery, serverInfo.startedAt])] : []

/**
 * Computes each declared table's fingerprints, with the cache keys that hold them, and the `tags` whose expiry
 * invalidates all entries that have read the table. The fingerprints cover, in this order:
 *
 * 1. {@link historyOf}, the last time that a trigger failed to write a record, the transactions that may still commit
 *    that unrecorded change (those **in doubt**), and the table's identity and partitions (`members`). All declarations
 *    (`rules`) of the table share this fingerprint.
 * 2. one declaration's triggers, and which of its columns really have their declared `kinds`, such as `"integer"`
 *    (`exact`). Each declaration has its own key, so that a deploy which declares other columns does not change this
 *    fingerprint.
 * 3. each `ALTER TABLE` that changes values, which fires no trigger
 * 4. the last recovery, if restarts are trusted. A clean restart makes the server forget it, but must invalidate
 *    nothing, so this fingerprint is then omitted rather than changed.
 * 5. this cache's ownership of the queue. Only one cache gets a queue's records, and `mark` is a text that changes when
 *    another cache has taken some.
 */
export const tableStatesOf = (
  rules: ReadonlyArray<Rule>,
  installation: Installation,
  trustsRestarts: boolean
): ReadonlyArray<Reconciler.TableState> => {
  const { declared, lastLoss, inDoubt } = installation
  const [history, recovery] = [historyOf(installation, trustsRestarts), recoveryOf(installation, trustsRestarts)]
  // The bound on the ids of the transactions in doubt, and their number. The fingerprint thus changes whenever one
  // ends, and even a process that starts after the last has ended finds a difference, and invalidates.
  const unsettled = inDoubt === undefined ? [] : [inDoubt.below, inDoubt.open]
  // Several declarations may name one table, and so one queue. These maps merge what the catalog says of them.
  const members = new Map<string, ReadonlyArray<string>>()
  const columns = new Map<string, ReadonlyArray<string>>()
  for (const { name } of rules) {
    const queue = Names.queue(name)
    const all = [...(members.get(queue) ?? []), declared.get(name)?.members ?? ""]
    members.set(queue, [...new Set(all)].sort())
    columns.set(queue, [...(columns.get(queue) ?? []), ...(declared.get(name)?.columns ?? [])])
  }
  return rules.map((rule) => {
    const [queue, { exact, triggers } = {}] = [Names.queue(rule.name), declared.get(rule.name)]
    const kinds = rule.columns.map((column) => rule.kinds?.get(column))
    const ownership = installation.ownerStatus.held.get(queue)?.mark
    return {
      tags: TableTags.keysOfAllReaders(rule),
      fingerprints: [
        { key: ReservedKeys.ofOutbox(queue), value: hash([history, lastLoss?.at, members.get(queue), ...unsettled]) },
        {
          key: ReservedKeys.ofOutbox([rule.name, ...kinds].join(":")),
          value: hash([triggers, exact?.toSorted(), isReliable(rule, installation)])
        },
        ColumnFingerprints.of(queue, columns.get(queue) ?? []),
        ...recovery.map((value) => ({ key: ReservedKeys.ofOutbox(`${queue}/recovery`), value })),
        ...(ownership === undefined ? [] : [{ key: ReservedKeys.ofOutbox(`${queue}/claim`), value: ownership }])
      ],
      isReliable: isReliable(rule, installation),
      isNonOwner: isNonOwner(rule, installation)
    }
  })
}

/**
 * Compares two readings of the database, to tell whether this process may rely on another's invalidation:
 *
 * - `in place`: the earlier database was gone when the later one came. If the cache has the new fingerprints, another
 *   process has invalidated the table, and that is enough.
 * - `moved`: both may have run at once, so this process may have stored old values after such an invalidation.
 * - `rewound`: commits are lost, even if the fingerprints are the same.
 */
export const changeOf = (earlier: Installation, later: Installation, trustsRestarts: boolean): Reconciler.Change => {
  // If restarts are trusted, the start of an old copy of the database changes no fingerprint. But the copy has lower
  // transaction ids (`horizon`) until writes have caught up.
  if (trustsRestarts && earlier.serverInfo.startedAt !== later.serverInfo.startedAt && later.horizon < earlier.horizon)
    return "rewound"
  // After a lost record, each process invalidates for itself, and relies on no fingerprint that another has stored.
  if (earlier.inDoubt !== undefined) return "moved"
  return LostCommits.isSuccessor(earlier, later) ? "in place" : "moved"
}
