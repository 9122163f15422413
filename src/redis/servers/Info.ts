/** What the reply to `INFO` says about where a server's data has come from. */

const valueIn = (info: string, name: string): string | undefined => new RegExp(`^${name}:(\\S*)`, "m").exec(info)?.[1]

/**
 * Whether the server is or was a replica, and so has its data from a master. Redis 6.2 does not count the bytes of
 * replication, but only a promotion gives it a second offset. Later versions also take that offset from a snapshot.
 */
const hasReplicated = (info: string): boolean => {
  if (valueIn(info, "role") === "slave") return true
  return Number(valueIn(info, "total_net_repl_input_bytes") ?? valueIn(info, "second_repl_offset")) > 0
}

/**
 * Whether the server has started with the keys of a snapshot, and not empty or from an append-only file. Redis 6.2 does
 * not say how many keys it has loaded, so an empty start counts there too.
 */
export const isFromSnapshot = (info: string): boolean =>
  valueIn(info, "aof_enabled") === "0" && valueIn(info, "rdb_last_load_keys_loaded") !== "0" && !hasReplicated(info)

/** A run of writes on one server. A restart and a promotion each begin another. */
export interface History {
  readonly id: string
  readonly runId: string
  /** False for a master that has begun with a snapshot or with a replica's data, either of which may lack writes. */
  readonly hasCompleteStart: boolean
  readonly isReplica: boolean
  /** The least time for which the server has run, in milliseconds. Redis counts whole seconds, and may round up. */
  readonly uptime: number
  /** The server's replication stream, with the offset of its next byte. */
  readonly stream: Position
  /** After a promotion, the stream that the server has followed, with the first offset that it has not got. */
  readonly parent: Position | undefined
}

interface Position {
  readonly id: string | undefined
  readonly offset: number
}

export const historyOf = (info: string): History => {
  const numberIn = (name: string) => Number(valueIn(info, name) ?? 0)
  const runId = valueIn(info, "run_id") ?? ""
  const isReplica = valueIn(info, "role") === "slave"
  const fork = numberIn("second_repl_offset")
  return {
    id: fork > 0 ? `${runId}/${fork}` : runId,
    runId,
    hasCompleteStart: isReplica || !(isFromSnapshot(info) || hasReplicated(info) || fork > 0),
    isReplica,
    uptime: Math.max(numberIn("uptime_in_seconds") - 1, 0) * 1000,
    stream: { id: valueIn(info, "master_replid"), offset: numberIn("master_repl_offset") + 1 },
    parent: fork > 0 ? { id: valueIn(info, "master_replid2"), offset: fork } : undefined
  }
}

/**
 * Whether a promoted server has all the writes of its former master. That one has either written nothing beyond the
 * fork, or has since become a replica without a full resynchronization, which Redis grants only in the same case.
 */
export const hasAllWritesOf = ({ parent }: History, former: History): boolean =>
  parent !== undefined &&
  [former.stream, former.parent].some((end) => end !== undefined && end.id === parent.id && end.offset <= parent.offset)
