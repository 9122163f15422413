/** The marks that follow from a check of the database. */

import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import * as Sha256 from "../../../core/model/Sha256.ts"
import type { Rule } from "../../../tables/declare/Rule.ts"
import * as TableTags from "../../../tables/declare/TableTags.ts"
import * as Names from "../../declare/Names.ts"
import type { Installation } from "../Installation.ts"
import * as LostCommits from "../LostCommits.ts"
import * as ColumnMarks from "./ColumnMarks.ts"
import type * as Reconciler from "./Reconciler.ts"

/** Whether the table's triggers work, and no other table shares its queue. */
export const isReliable = ({ name }: Rule, { broken, shared }: Installation): boolean =>
  !broken.includes(name) && !shared.has(name)

export const isGuest = ({ name }: Rule, { standing }: Installation): boolean =>
  standing.guests.includes(Names.queue(name))

export const hash = (parts: unknown): string => Sha256.hex(JSON.stringify(parts)).slice(0, 32)

/** A text that changes when the database may have lost commits or notes. */
export const historyOf = ({ file, serverInfo }: Installation, trustsRestarts: boolean): string =>
  `${trustsRestarts ? LostCommits.lineageOf(serverInfo) : LostCommits.identityOf(serverInfo)} ${file}`

/** The last recovery, if restarts are trusted and the server still knows of one. */
export const recoveryOf = ({ serverInfo }: Installation, trustsRestarts: boolean): ReadonlyArray<string> =>
  trustsRestarts && serverInfo.recovery !== undefined ? [hash([serverInfo.recovery, serverInfo.startedAt])] : []

/**
 * Computes each declared table's tags and three marks, which are texts whose change invalidates the table. The first
 * mark covers the database's history, the last lost note with its open suspects, and the partitions, and all
 * declarations of the table share it. The second covers one declaration's triggers and columns, so a deploy with other
 * columns does not change it. The third is that of `ColumnMarks.ts`.
 *
 * If restarts are trusted, the last recovery is a fourth mark. The server forgets it at a clean restart, which must
 * change nothing, so the mark is then left out. A cache that has missed notes also has the mark of its claim.
 */
export const tableStatesOf = (
  rules: ReadonlyArray<Rule>,
  installation: Installation,
  trustsRestarts: boolean
): ReadonlyArray<Reconciler.TableState> => {
  const { declared, lastLoss, suspects } = installation
  const [history, recovery] = [historyOf(installation, trustsRestarts), recoveryOf(installation, trustsRestarts)]
  // While there are suspects, the cache never has the mark without them, so a process that starts invalidates too.
  const unsettled = suspects === undefined ? [] : [suspects.below, suspects.open]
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
    const claim = installation.standing.held.get(queue)?.mark
    return {
      tags: TableTags.keysOfAllReaders(rule),
      marks: [
        { key: ReservedKeys.ofOutbox(queue), value: hash([history, lastLoss?.at, members.get(queue), ...unsettled]) },
        {
          key: ReservedKeys.ofOutbox([rule.name, ...kinds].join(":")),
          value: hash([triggers, exact?.toSorted(), isReliable(rule, installation)])
        },
        ColumnMarks.of(queue, columns.get(queue) ?? []),
        ...recovery.map((value) => ({ key: ReservedKeys.ofOutbox(`${queue}/recovery`), value })),
        ...(claim === undefined ? [] : [{ key: ReservedKeys.ofOutbox(`${queue}/claim`), value: claim }])
      ],
      isReliable: isReliable(rule, installation),
      isGuest: isGuest(rule, installation)
    }
  })
}

export const changeOf = (earlier: Installation, later: Installation, trustsRestarts: boolean): Reconciler.Change => {
  // An old copy has the marks of a trusted restart, but has lower transaction ids until writes have caught up.
  if (trustsRestarts && earlier.serverInfo.startedAt !== later.serverInfo.startedAt && later.horizon < earlier.horizon)
    return "rewound"
  // After a lost note, each process invalidates for itself, and relies on no mark that another has stored.
  if (earlier.suspects !== undefined) return "moved"
  return LostCommits.isSuccessor(earlier, later) ? "in place" : "moved"
}
