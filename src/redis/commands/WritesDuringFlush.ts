/**
 * The keys that this client writes while a flush is unfinished. They may lie behind the cursor of its scan, so the call
 * that continues the flush removes them by name.
 */
export class WritesDuringFlush {
  /** Each key maps to the sequence number of its last write. */
  private readonly keys = new Map<string, number>()
  private writes = 0
  private holders = 0

  add(key: string): void {
    if (this.holders > 0) this.keys.set(key, ++this.writes)
  }

  /** Collects keys until the returned function is called. */
  hold(): () => void {
    this.holders++
    return () => {
      if (--this.holders === 0) this.keys.clear()
    }
  }

  /** Gives the keys so far, and a function that forgets the given keys unless they have been written again since. */
  snapshot(): { readonly keys: ReadonlyArray<string>; readonly forget: (keys: ReadonlyArray<string>) => void } {
    const { keys, writes } = this
    const forget = (some: ReadonlyArray<string>) => {
      for (const key of some) if ((keys.get(key) ?? Infinity) <= writes) keys.delete(key)
    }
    return { keys: [...keys.keys()], forget }
  }
}
