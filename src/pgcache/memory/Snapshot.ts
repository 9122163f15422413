/** A snapshot of PostgreSQL, which says exactly which transactions had ended at one moment. */

export interface Snapshot {
  /** Its form in SQL, as `xmin:xmax:open,open`. */
  readonly text: string
  /** No transaction with this id or a higher one had ended. */
  readonly xmax: number
  /** The lower ids that had not ended either. */
  readonly open: ReadonlyArray<number>
}

export const isText = (text: unknown): text is string => typeof text === "string" && /^\d+:\d+:[\d,]*$/.test(text)

export const parse = (text: string): Snapshot => {
  const [, xmax, open] = text.split(":")
  return { text, xmax: Number(xmax), open: open ? open.split(",").map(Number) : [] }
}

/** Whether a transaction had ended. */
export const sees = ({ open, xmax }: Snapshot, xid: number): boolean => xid < xmax && !open.includes(xid)

/** Whether `later` sees all that `earlier` sees. */
export const includes = (later: Snapshot, earlier: Snapshot): boolean =>
  later.xmax >= earlier.xmax && !later.open.some((xid) => sees(earlier, xid))
