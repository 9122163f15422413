/**
 * A change record as a process sees it. It is a row of the table `ghostdb_outbox`, which a trigger writes for some
 * changed rows. To apply it is to invalidate their cache entries, which a rule derives from them. A record that must be
 * applied again is postponed, and one that would only fail again is set aside.
 */

export interface PrimaryKey {
  readonly id: string
  /** When the record was written. */
  readonly noted: string
}

export interface KeyAndRule extends PrimaryKey {
  readonly rule: string
}

export interface ChangeRecord extends PrimaryKey {
  /** The JSON text of the rule's columns, for each changed row. */
  readonly rows: ReadonlyArray<string>
  /** Null until the record has been applied. Then a digit for each replica, 1 if that had the record by then. */
  readonly replicas: string | null
}

/**
 * A record that its own transaction has read before the commit, from the setting in which the triggers list them. That
 * list lacks `noted`, and its ids repeat after a `RESET ALL`, so `rule` and `data` help to identify the record.
 */
export interface PreCommitRecord {
  readonly id: string
  readonly rule: string
  readonly data: unknown
}

/** A record that a process has fetched in order to apply it. */
export interface TakenRecord extends ChangeRecord, KeyAndRule {
  readonly xid: string
  /** Whether its transaction has a postponed record of an earlier rule. It must be applied again after that one. */
  readonly isOutOfOrder: boolean
  /** Whether the record was taken without a lease, so that another process may take it too. */
  readonly isUnleased?: boolean
}

/** The new state of a record that stays in the table. With an error it is set aside, and otherwise it is postponed. */
export interface RecordUpdate extends KeyAndRule {
  /** The rows that are left, if they are fewer than before. */
  readonly rows: ReadonlyArray<string> | undefined
  readonly replicas: string | null
  readonly error: string | undefined
}

export const keyText = ({ id, noted }: PrimaryKey): string => `${id} ${noted}`

export const rowsOf = (data: unknown): ReadonlyArray<string> =>
  (Array.isArray(data) ? data : [data]).map((row) => JSON.stringify(row))

/** A record as a query returns it. `data` is the JSON of one changed row, or of an array of them. */
export type Stored = PrimaryKey & { readonly data: string; readonly replicas: string | null }

export const recordOf = ({ data, id, noted, replicas }: Stored): ChangeRecord => ({
  id,
  noted,
  replicas,
  rows: rowsOf(JSON.parse(data))
})
