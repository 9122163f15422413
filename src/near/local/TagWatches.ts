/**
 * Tells a running load whether its tags were written since it began, so that its value must not be kept. It serves the
 * values that only this process holds, which learn of writes by the servers' reports alone. A load may learn a tag only
 * after its query, so all reported tags are listed while any load runs.
 *
 * For example, a load begins after report 4. Report 5 names `user:7`. The load then finds that its value has that tag,
 * and since 5 is after 4, the value is not kept.
 */
import type { TagWatch } from "../../cache/load/LocalPath.ts"

/** The list is emptied when it has this many tags, since a load may hang for ever. */
const maxReports = 10_000

interface Watching {
  /** The number of reports before the load began. */
  readonly since: number
  /** The tags that the load has learned so far. */
  readonly known: ReadonlySet<string>
  /** Is called when this process expires a `known` tag, so that no further caller joins the outdated load. */
  readonly onOwnWrite: () => void
  /** Set once reports may be lost. Only these tags, which were unwritten until then, can still count as unwritten. */
  decidable: ReadonlySet<string> | undefined
}

const none: ReadonlySet<string> = new Set()

export class TagWatches {
  private readonly isHidden: (tagKeys: ReadonlyArray<string>) => boolean
  readonly #running = new Set<Watching>()
  /** The number of each tag's last report. */
  readonly #reports = new Map<string, number>()
  #count = 0

  /** `isHidden` says whether the expiry of one of these tags waits for a retry, so that no server has reported it. */
  constructor(isHidden: (tagKeys: ReadonlyArray<string>) => boolean) {
    this.isHidden = isHidden
  }

  /** Starts to watch for a load with the `known` tags. If the channel may lose reports, every tag counts as written. */
  start(known: ReadonlySet<string>, isLossless: boolean, onOwnWrite: () => void): TagWatch {
    const watching = { since: this.#count, known, onOwnWrite, decidable: isLossless ? undefined : none }
    this.#running.add(watching)
    let users = 1
    return {
      isUnwritten: (tagKeys) => tagKeys.every((key) => this.#isUnwritten(watching, key)) && !this.isHidden(tagKeys),
      // Each `retain` keeps the watch running for one more `release`.
      retain: () => void users++,
      release: () => {
        if (--users === 0) this.#running.delete(watching)
        if (this.#running.size === 0 && this.#reports.size > 0) this.#reports.clear()
      }
    }
  }

  written(tagKey: string, isOwn: boolean): void {
    if (this.#running.size === 0) return
    this.#reports.set(tagKey, ++this.#count)
    if (isOwn) for (const { known, onOwnWrite } of this.#running) if (known.has(tagKey)) onOwnWrite()
    if (this.#reports.size < maxReports) return
    // The list is about to be emptied, so each load first notes which of its known tags are still unwritten.
    for (const one of this.#running)
      one.decidable = new Set([...one.known].filter((key) => this.#isUnwritten(one, key)))
    this.#reports.clear()
  }

  allWritten(): void {
    for (const one of this.#running) one.decidable = none
  }

  #isUnwritten({ decidable, since }: Watching, tagKey: string): boolean {
    return (this.#reports.get(tagKey) ?? 0) <= since && decidable?.has(tagKey) !== false
  }
}
