/**
 * Runs the commands of a **wrapper**, a service that a user has written around clients, and intercepts the commands
 * that it sends to them. A wrapper may rename keys, so only those commands show which entry a write concerns, and so
 * which **flights** (lookups and loads in progress) it must cancel.
 */
import * as Effect from "effect/Effect"
import type { GhostDBService } from "../model/GhostDBService.ts"
import { perOwner } from "../model/perProcess.ts"
import type { Backend, Options, Results, WriteOptions } from "./Backend.ts"
import type * as ClientContext from "./ClientContext.ts"
import { isElsewhere } from "./ErrorOrigins.ts"
import * as Interception from "./Interception.ts"
import { announce, hooksOf } from "./Middleware.ts"
import type { Place } from "./WrapperFences.ts"

/** A user's service, and what the adapter has learned about it from its commands. */
export interface Adapted {
  readonly service: GhostDBService
  readonly context: ClientContext.ClientContext
  /** The back end of the client whose members the service has copied, as in `{ ...db, get }`. */
  readonly spreads: Backend | undefined
  /** True if the service keeps its values in a client of this package, and false if it keeps them by itself. */
  hasClient: boolean
  /** True once the service has changed a value to or from a client, as by encrypting it. Such values are not shared. */
  rewritesValues: boolean
  /**
   * True once a write has not arrived at any client under a name that ends with its key. No server has then removed the
   * key's version, the small entry beside it whose removal ends the values that were computed from the key.
   */
  leavesVersions: boolean
  /** True once a write has reached no client, or a server that may lack fences. */
  mayLackFences: boolean
}

/** A client's id. All copies of the package share it, since one copy's write is announced to another's loads. */
const clientId = perOwner("clientId", () => crypto.randomUUID())

/** Identifies a place, which is a client and a key. The name of a read's origin contains the JSON of these. */
export const nameOf = ({ backend, key }: Place) => [clientId(backend.context), key]

/**
 * Runs a wrapper's command, with the handlers in `changes` as its interceptor. A fiber that outlives the command is not
 * intercepted afterwards.
 */
export const callWrapper = <A, E>(
  context: ClientContext.ClientContext,
  changes: Partial<Interception.Interceptor>,
  command: () => Effect.Effect<A, E>
) =>
  Effect.suspend(() => {
    const changed = { ...Interception.direct, ...changes }
    // Whoever waits for the wrapper's background work also waits for the background work of the clients behind it.
    const reached = (backend: Backend) => {
      context.tasks.reach(backend.context.tasks)
      const client = backend.context.behind ?? backend.context
      // A wrapper that has copied no client has no nodes of its own. Code that needs their state looks at `behind`, the
      // client of GhostDB nodes that the wrapper has called last.
      if (context.scope === undefined && client.nodes !== undefined) context.behind = client
      return backend
    }
    const interceptor: Interception.Interceptor = {
      ...changed,
      get: (backend, ...rest) => changed.get(reached(backend), ...rest),
      store: (backend, ...rest) => changed.store(reached(backend), ...rest),
      delete: (backend, ...rest) => changed.delete(reached(backend), ...rest)
    }
    const end = Effect.sync(() => Object.assign(interceptor, Interception.direct))
    return Effect.ensuring(Interception.within(interceptor, command()), end)
  })

/** The back end that runs a wrapper's command: the client's, or a near cache that answers in its place. */
export const backendFor = (options: Options | undefined, backend: Backend): Backend =>
  options?.beneathWrapper?.(backend) ?? backend

/**
 * Whether a flight need not hear of a write at `place`: it has read at other places, or it has read directly, and so
 * was told before the wrapper ran.
 */
const isSpared = (originName: string | undefined, place: string): boolean =>
  !isElsewhere(originName) || !originName.includes(place)

/** Sends a write that a wrapper has passed on to the client `backend`, under the key `to`. */
export type Send = <A>(backend: Backend, to: string, write: (via: Backend) => Results<A>) => Results<A>

/**
 * Runs `command`, a write of the wrapper, and announces it to the key's flights whose reads the wrapper has sent
 * elsewhere. Such a flight is told only if the write reaches the same place, so that one tenant's write leaves another
 * tenant's load alone. If the write reaches no client, all flights of the key are told.
 */
export const runWrite = <A, E>(
  adapted: Adapted,
  key: string,
  options: WriteOptions | undefined,
  interceptor: (send: Send) => Partial<Interception.Interceptor>,
  command: () => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    const { context } = adapted
    // A `fill` stores a loaded value. It changes no data, so it is announced to nobody.
    let isAnnounced = options?.fill !== undefined
    let hasKeptKey = false
    let lacksFences: boolean | undefined
    const send: Send = (backend, to, write) => {
      hasKeptKey ||= String(to).endsWith(key)
      lacksFences ||= backend.mayLackFences?.(String(to)) === true
      // `afterWrite` removes a written key's version if the server has left it. It is installed only for the back end
      // that callers see, so the client behind the wrapper gets it here.
      hooksOf(backend.context).afterWrite ??= hooksOf(context).afterWrite
      const sent = () => write(backendFor(options, backend))
      if (options?.fill !== undefined) return sent()
      isAnnounced = true
      // An inner wrapper announces the write to the same flights, and knows better where it ends up.
      if (to === key && backend.wrapper !== undefined && backend.context === context) return sent()
      const place = JSON.stringify(nameOf({ backend, key: to }))
      return announce(context, [key], options, sent, ({ origin }) => isSpared(origin, place))
    }
    const announceToAll = Effect.suspend(() =>
      isAnnounced ? Effect.void : announce(context, [key], options, () => Effect.void)
    )
    const written = Effect.map(callWrapper(context, interceptor(send), command), (answer) => {
      adapted.leavesVersions ||= !hasKeptKey
      adapted.mayLackFences ||= lacksFences ?? true
      return answer
    })
    return Effect.ensuring(written, announceToAll)
  })
