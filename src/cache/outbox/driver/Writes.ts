/**
 * Tracks whether a transaction on a wrapped driver has written, and waits until the outbox has applied the notes of
 * those writes. A statement outside a transaction is its own transaction.
 */
import * as Effect from "effect/Effect"
import * as Outboxes from "../../transactions/Outboxes.js"
import * as WriteDetection from "../connection/WriteDetection.js"

const noFunctions: ReadonlySet<string> = /* @__PURE__ */ new Set()

export class Writes {
  readonly #driver: object
  /** For each outbox that was running when the transaction began, the effect that waits for the transaction's notes. */
  readonly #waits: ReadonlyMap<Outboxes.Outbox, Outboxes.Wait>
  /**
   * The statement from which an outbox decides how to wait: the transaction's first write, or a later statement that
   * changes the catalog. It is undefined until the transaction writes.
   */
  #sample: string | undefined

  private constructor(driver: object, outboxes: ReadonlyArray<Outboxes.Outbox>, sample?: string) {
    this.#driver = driver
    this.#waits = new Map(outboxes.map((outbox) => [outbox, outbox.fromNow()]))
    this.#sample = sample
  }

  /** The writes of a transaction that begins after this call. */
  static fromNow(driver: object): Writes {
    return new Writes(driver, Outboxes.ofDriver(driver))
  }

  /** The writes of a transaction whose beginning the hook has not seen, such as a prepared one. */
  static unknown(driver: object): Writes {
    return new Writes(driver, [], "")
  }

  get hasWritten(): boolean {
    return this.#sample !== undefined
  }

  see(text: string): void {
    if (this.#sample === undefined ? this.#mayWrite(text) : WriteDetection.changesCatalog(text)) this.#sample = text
  }

  /**
   * Whether a statement may write. Plain writes count even if no outbox runs, since an outbox may start before the
   * commit. Only an outbox knows the functions that write.
   */
  #mayWrite(text: string): boolean {
    if (WriteDetection.mayWrite(text, noFunctions)) return true
    return Outboxes.ofDriver(this.#driver).some(({ forStatements }) => forStatements?.([text]) !== undefined)
  }

  /** Waits until each running outbox has applied the notes. It never fails: an outbox that gives up logs the reason. */
  async applied(): Promise<void> {
    const sample = this.#sample
    if (sample === undefined) return
    const waits = Outboxes.ofDriver(this.#driver).map((outbox) => {
      const wait = this.#waits.get(outbox) ?? outbox.all
      return outbox.forStatements?.([sample], wait) ?? wait
    })
    if (waits.length > 0) await Effect.runPromiseExit(Effect.all(waits, { concurrency: "unbounded" }))
  }
}
