/** Counts and limits the memory of long replies that clients have not read yet. */
export class Unread {
  readonly limit: number
  bytes = 0
  /** The callbacks of the waiting connections, each with the bytes that it needs, in the order of their arrival. */
  private readonly waiting = new Map<() => void, number>()

  /** `limit` is how many bytes the unread replies may take together; a single value may take more. */
  constructor(limit: number) {
    this.limit = limit
  }

  get isAwaited(): boolean {
    return this.waiting.size > 0
  }

  hasRoomFor(bytes: number): boolean {
    return this.bytes === 0 || this.bytes + bytes <= this.limit
  }

  add(bytes: number): void {
    this.bytes += bytes
  }

  remove(bytes: number): void {
    this.bytes -= bytes
    for (const [resume, bytes] of this.waiting) {
      if (!this.hasRoomFor(bytes)) return
      this.waiting.delete(resume)
      resume()
    }
  }

  /** Calls `resume` once there is room. */
  wait(bytes: number, resume: () => void): void {
    this.waiting.set(resume, bytes)
  }

  forget(resume: () => void): void {
    this.waiting.delete(resume)
  }
}
