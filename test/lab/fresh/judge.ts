/** Judges reads: none may get what a finished write had replaced. */

/** A version that a process has read or written, and when the read began or the write had answered, in milliseconds. */
export type Seen = readonly [key: number, version: number, way: string, at: number, by: string]

/** What a process has seen. */
export interface History {
  readonly reads: ReadonlyArray<Seen>
  readonly writes: ReadonlyArray<Seen>
  /** Writes that have failed: a server may still carry them out, after later ones. */
  readonly failed: ReadonlyArray<Seen>
}

/** Begins the text of an error that names no server's failure. */
export const unexplained = "unexplained: "

/** A read that was too old. */
export interface Old {
  readonly read: Seen
  /** The first write that had replaced the version. */
  readonly write: Seen
  /** How long before the read that write had answered, in milliseconds. */
  readonly age: number
}

/** The writes of a key by their versions, and for each the earliest answer to it or a later one. */
class Writes {
  private readonly all: Array<{ readonly write: Seen; first: Seen }> = []

  add(write: Seen): void {
    let at = this.all.length
    while (at > 0 && this.all[at - 1]!.write[1] > write[1]) at--
    const next = this.all[at]?.first
    this.all.splice(at, 0, { write, first: next !== undefined && next[3] < write[3] ? next : write })
    for (let before = this.all[--at]; before !== undefined && before.first[3] > write[3]; before = this.all[--at]) {
      before.first = write
    }
  }

  /** The write that was the first to replace a version. */
  after(version: number): Seen | undefined {
    let [from, to] = [0, this.all.length]
    while (from < to) {
      const middle = (from + to) >> 1
      if (this.all[middle]!.write[1] > version) to = middle
      else from = middle + 1
    }
    return this.all[from]?.first
  }
}

export const describe = ({ age, read: [key, version, way, at, by], write }: Old): string =>
  `${by} got version ${version} of ${key} by ${way} at ${at.toFixed(1)}, ` +
  `${age.toFixed(1)} ms after ${write[4]}'s ${write[2]} of version ${write[1]}`

export class Judge {
  private readonly writes = new Map<number, Writes>()
  private readonly uncertain = new Set<string>()
  private reads: ReadonlyArray<Seen> = []

  add({ failed, reads, writes }: History): void {
    for (const [key, version] of failed) this.uncertain.add(`${key} ${version}`)
    for (const write of writes) {
      const own = this.writes.get(write[0]) ?? new Writes()
      this.writes.set(write[0], own)
      own.add(write)
    }
    this.reads = this.reads.concat(reads)
  }

  /** The old ones among the reads that began before `until`, by when all earlier writes must be known. They are judged once. */
  old(until = Number.POSITIVE_INFINITY): ReadonlyArray<Old> {
    const due = this.reads.filter(([, , , begun]) => begun < until)
    this.reads = this.reads.filter(([, , , begun]) => begun >= until)
    return due.flatMap((read) => {
      const [key, version, , begun] = read
      const write = this.writes.get(key)?.after(version)
      if (write === undefined || write[3] >= begun || this.uncertain.has(`${key} ${version}`)) return []
      return [{ read, write, age: begun - write[3] }]
    })
  }
}
