/** How full a node is. A node of this package reports it when a ping has the member `Memory`. */
export interface NodeMemory {
  /** The memory that its present entries use, and the most that they may use, in bytes. */
  readonly bytes: number
  readonly maxBytes: number
  readonly maxEntries: number
  /** How many entries it has evicted since its start. */
  readonly evictions: number
}
