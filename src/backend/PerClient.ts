/** The way from a service to its {@link Door}, and to what this copy of the package keeps for the client behind it. */

import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { GhostDBService } from "../model/GhostDBService.js"
import { perProcess } from "../model/perProcess.js"
import * as BackgroundWrites from "../runtime/BackgroundWrites.js"
import * as Fibers from "../runtime/Fibers.js"
import * as Registry from "../runtime/Registry.js"
import { type Door, type ManyKeys, type Shared, version, type Write, type WriteOptions } from "./Door.js"

/** Where a service has its door. A decorator that spreads the service has it too. */
const id = Symbol.for(`effect-ghostdb/${version}`)

/** Where the background work of a client runs. */
export type Background = Pick<Shared, "scope" | "forkWrite">

const childScope = Effect.acquireRelease(Scope.make(), (scope, exit) => Scope.close(scope, exit))

/**
 * Starts a client in scopes of its own: a scope refuses new fibers as soon as it begins to close, while its finalizers
 * may still send commands. Background work ends first, then the writes that it has left, and then the connections.
 */
export const open = <A, E, R>(
  start: (background: Background) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, Exclude<R, Scope.Scope> | Scope.Scope> =>
  Effect.gen(function* () {
    const connections = yield* childScope
    const forkWrite = yield* BackgroundWrites.make((write) => fork({ shared: { scope: connections } }, write))
    return yield* Scope.extend(start({ scope: yield* childScope, forkWrite }), connections)
  })

/** The door of a new client. */
export const make = (settings: Omit<Shared, "guests" | "listeners">): Door => ({
  shared: { ...settings, guests: [], listeners: new Set() },
  failsOpen: false,
  isNear: false
})

// Not a member of the service: code that spreads a service to change one command must change it for many keys as well.
const onMany = /* @__PURE__ */ perProcess("ManyKeys", () => new WeakMap<GhostDBService, ManyKeys>())

/** Gives a service its door, and its commands on many keys. */
export const carry = (db: GhostDBService, door: Door, many: ManyKeys): GhostDBService => {
  onMany.set(db, many)
  return Object.assign(db, { [id]: door })
}

export const manyOf = (db: GhostDBService): ManyKeys | undefined => onMany.get(db)

const byHand = () => perProcess(`${version}/byHand`, () => new WeakMap<GhostDBService, Door>())

/** The door of a service. One that was written by hand gets it at first use, with a client's default deadline. */
export const of = (db: GhostDBService & { readonly [id]?: Door }): Door => {
  let door = db[id] ?? byHand().get(db)
  if (door === undefined) {
    door = make({
      scope: undefined,
      deadline: 5000,
      isTraced: Fibers.isTraced,
      isolatesCallers: false,
      registry: Registry.global
    })
    byHand().set(db, door)
  }
  return door
}

/** A value for each client, made at first use. Other copies of the package have their own. */
export const slot = <A>(make: (shared: Shared) => A): ((door: Door) => A) => {
  const values = new WeakMap<Shared, A>()
  return ({ shared }) => {
    let value = values.get(shared)
    if (value === undefined) {
      value = make(shared)
      values.set(shared, value)
    }
    return value
  }
}

/**
 * Runs the effect in the background. It is interrupted when the client's scope closes. If the scope has already closed,
 * the effect never starts: its own finalizers do not run, but `onEnd` is called.
 */
export const fork = <A, E, R>(
  { shared: { scope } }: { readonly shared: Background },
  effect: Effect.Effect<A, E, R>,
  onEnd: (exit: Exit.Exit<A, E>) => void = () => {}
): Effect.Effect<Fiber.RuntimeFiber<A, E>, never, R> => {
  const interruptible = Effect.interruptible(Fibers.interruptible(effect))
  return Effect.tap(
    scope === undefined ? Effect.forkDaemon(interruptible) : Effect.forkIn(interruptible, scope),
    (fiber) => Effect.sync(() => fiber.addObserver(onEnd))
  )
}

/** Runs a write after each guest has heard of it. Called when the write begins. */
export const writing = <A, E, R>(
  shared: Shared,
  keys: ReadonlyArray<string>,
  write: Write<A, E, R>,
  how?: WriteOptions,
  told = 0
): Effect.Effect<A, E, R> =>
  shared.guests[told]?.writing(keys, (how) => writing(shared, keys, write, how, told + 1), how) ?? write(how)
