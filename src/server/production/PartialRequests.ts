/** The bytes of requests that have not arrived completely. */

import { Buffer } from "node:buffer"

/** Counts the memory that the partly received requests of all connections take together, against a `limit` in bytes. */
export class PartialRequests {
  readonly limit: number
  bytes = 0
  /** How many requests were refused for lack of memory. */
  refused = 0

  constructor(limit: number) {
    this.limit = limit
  }
}

const minCapacity = 1024

/** Collects the bytes of one connection's partly received request, in one buffer that grows as they arrive. */
export class RequestBuffer {
  readonly all: PartialRequests
  private memory = Buffer.alloc(0)
  length = 0

  constructor(all: PartialRequests) {
    this.all = all
  }

  /** Appends a copy of `bytes`. `expected` is the total length once all bytes have arrived, as far as it is known. */
  add(bytes: Uint8Array, expected: number): void {
    const length = this.length + bytes.length
    if (length > this.memory.length) {
      // The buffer does not grow to `expected` at once, because a client can announce much and send little.
      const usual = expected < length ? 2 * length : Math.min(expected, 4 * length)
      const memory = Buffer.allocUnsafeSlow(Math.max(usual, minCapacity))
      memory.set(this.memory.subarray(0, this.length))
      this.memory = memory
    }
    this.memory.set(bytes, this.length)
    this.length = length
    // Only the received bytes count, since the system provides the rest of the buffer only when it is written to.
    this.all.bytes += bytes.length
  }

  read(): Buffer {
    return this.memory.subarray(0, this.length)
  }

  /** Returns all bytes, and empties the buffer. Later bytes go into new memory, so the result stays valid. */
  take(): Buffer {
    const bytes = this.read()
    this.all.bytes -= this.length
    this.memory = Buffer.alloc(0)
    this.length = 0
    return bytes
  }
}
