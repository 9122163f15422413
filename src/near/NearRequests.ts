/**
 * The requests of a near cache in flight: concurrent gets of a key share one request. A request belongs to no single
 * caller. It continues while at least one caller waits for it, so that no caller waits longer than one command takes.
 *
 * A write of the key detaches its requests: no caller joins them any more, and their results are not held.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type { Read } from "../core/backend/Backend.ts"
import * as ClientContext from "../core/backend/ClientContext.ts"
import { type KeyError, NoMoreServers } from "../core/model/GhostDBError.ts"
import * as Later from "../core/runtime/Later.ts"

type GetResult = Exit.Exit<Read, NoMoreServers | KeyError>

/** Requests that are sent together. They end when no caller waits for any of them. */
interface RequestBatch {
  readonly requests: Array<NearRequest>
  callers: number
  fiber: Fiber.Fiber<void> | undefined
}

interface NearRequest {
  readonly key: string
  /**
   * Stands for the read's options, such as how it handles outages and timeouts. Only reads of a key with the same
   * variant share a request. A request without a variant is never shared.
   */
  readonly variant: string | undefined
  readonly batch: RequestBatch
  readonly listeners: Set<(request: NearRequest) => void>
  detached: boolean
  found: GetResult | undefined
}

interface NearQuery {
  readonly variant: string | undefined
  readonly hold: (key: string, read: Read) => void
  /** Reads keys from nodes and reports each result, possibly more than once. */
  readonly ask: (keys: ReadonlyArray<string>, onFound: (index: number, found: GetResult) => void) => Effect.Effect<void>
}

/** The result of a request that was cut off because the client was closed. */
const closed: GetResult = Exit.fail(new NoMoreServers({ failures: [] }))

export class NearRequests {
  private readonly context: ClientContext.ClientContext
  readonly #requests = new Map<string, ReadonlyArray<NearRequest>>()

  constructor(context: ClientContext.ClientContext) {
    this.context = context
  }

  /** The results for the keys, in their order. Joins requests in flight; all other keys are read together. */
  get(keys: ReadonlyArray<string>, { ask, hold, variant }: NearQuery): Effect.Effect<ReadonlyArray<GetResult>> {
    const { context } = this
    // Requests are not shared if the platform may drop work when the HTTP request that started it ends
    // (`isolatesCallers`), or if they have no variant. Such a read runs in the caller's fiber.
    const isAlone = context.isolatesCallers || variant === undefined
    return Effect.uninterruptibleMask((restore) => {
      const batch: RequestBatch = { requests: [], callers: 0, fiber: undefined }
      const requests = keys.map((key) => {
        const current = isAlone ? undefined : this.#requests.get(key)?.find((one) => one.variant === variant)
        return current ?? this.#add(key, variant, batch)
      })
      const own = batch.requests
      const settle = (request: NearRequest | undefined, found: GetResult) => {
        if (request === undefined || request.found !== undefined) return
        request.found = found
        const others = (this.#requests.get(request.key) ?? []).filter((other) => other !== request)
        if (others.length === 0) this.#requests.delete(request.key)
        else this.#requests.set(request.key, others)
        if (Exit.isSuccess(found) && !request.detached) hold(request.key, found.value)
        for (const listener of request.listeners) listener(request)
      }
      const run = ask(
        own.map(({ key }) => key),
        (index, found) => settle(own[index], found)
      )
      const end = (exit: Exit.Exit<void>) => {
        // The remaining requests were interrupted, or ended in a defect.
        const rest = Exit.isFailure(exit) && !Exit.hasInterrupts(exit) ? Exit.failCause(exit.cause) : closed
        for (const request of own) settle(request, rest)
      }
      if (isAlone) {
        const ended = Effect.onExit(restore(run), (exit) => Effect.sync(() => end(exit)))
        return Effect.andThen(ended, settled(requests))
      }
      const batches = new Set(requests.map((request) => request.batch))
      for (const joined of batches) joined.callers++
      const waited = Effect.ensuring(restore(settled(requests)), this.#leave(batches))
      if (own.length === 0) return waited
      return Effect.flatMap(ClientContext.fork(context, run, end), (fiber) => {
        batch.fiber = fiber
        return waited
      })
    })
  }

  /** Detaches the requests for a key that is written. */
  write(key: string): void {
    for (const request of this.#requests.get(key) ?? []) request.detached = true
    this.#requests.delete(key)
  }

  writeAll(): void {
    for (const key of this.#requests.keys()) this.write(key)
  }

  #add(key: string, variant: string | undefined, batch: RequestBatch): NearRequest {
    const request: NearRequest = { key, variant, batch, listeners: new Set(), detached: false, found: undefined }
    this.#requests.set(key, [...(this.#requests.get(key) ?? []), request])
    batch.requests.push(request)
    return request
  }

  /** Removes a caller that has its results or stops waiting. A batch without callers is interrupted. */
  #leave(batches: ReadonlySet<RequestBatch>): Effect.Effect<void> {
    return Effect.forEach(
      batches,
      (batch) => {
        batch.callers--
        if (batch.callers > 0) return Effect.void
        const open = batch.requests.filter(({ found }) => found === undefined)
        if (open.length === 0 || batch.fiber === undefined) return Effect.void
        for (const { detached, key } of open) if (!detached) this.write(key)
        return Later.interrupt(batch.fiber)
      },
      { discard: true }
    )
  }
}

const settled = (requests: ReadonlyArray<NearRequest>): Effect.Effect<ReadonlyArray<GetResult>> =>
  Effect.callback((resume) => {
    const open = new Set(requests.filter(({ found }) => found === undefined))
    const end = () => resume(Effect.succeed(requests.map(({ found }) => found ?? closed)))
    if (open.size === 0) return end()
    const listener = (request: NearRequest) => {
      open.delete(request)
      if (open.size === 0) end()
    }
    for (const { listeners } of open) listeners.add(listener)
    return Effect.sync(() => {
      for (const { listeners } of open) listeners.delete(listener)
    })
  })
