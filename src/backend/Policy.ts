/**
 * Policies: what a client does with each of its commands on keys, whichever that is. A policy is a function of the
 * command, so a new command passes through all of them. It has one half for a single key and one for many, which are
 * one operation.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import { type CompleteCommands, type CompleteService, complete, type GhostDBService } from "../model/GhostDBService.js"
import type { Ttl } from "../model/Ttl.js"
import type { Door, WriteOptions } from "./Door.js"
import * as Intent from "./Intent.js"
import type * as ManyKeys from "./ManyKeys.js"
import * as PerClient from "./PerClient.js"

type AnswerOf<N extends keyof CompleteCommands> = Effect.Effect.Success<ReturnType<CompleteCommands[N]>>

/** Every command on keys, and its answer when no node serves it and the client fails open. */
const inOutage: { readonly [N in keyof CompleteCommands]: AnswerOf<N> } = {
  get: Option.none(),
  put: "NOT_STORED",
  add: "NOT_STORED",
  delete: "NOT_FOUND"
}

/** What a command is about. */
export interface Target {
  readonly key: string
  readonly ttl?: Ttl | undefined
}

/** Runs the command. */
export type Run<A> = (how?: WriteOptions) => A

export interface Policy {
  readonly one: <A>(
    inOutage: A,
    target: Target,
    run: Run<Effect.Effect<A, NoMoreServers | KeyError>>
  ) => Effect.Effect<A, NoMoreServers | KeyError>
  readonly many: <A>(
    inOutage: A,
    targets: ReadonlyArray<Target>,
    run: Run<Effect.Effect<Array<ManyKeys.KeyResult<A>>>>
  ) => Effect.Effect<Array<ManyKeys.KeyResult<A>>>
}

/** The commands on keys. */
export interface Commands {
  readonly db: CompleteCommands
  readonly many: ManyKeys.ManyKeys
}

/** The commands with a policy in front of all of them, or of those that write. */
export const apply = (self: Run<Commands>, which: "all" | "writes", { many, one }: Policy): Commands => {
  const own = self()
  const targets = (keys: ReadonlyArray<string>) => keys.map((key) => ({ key }))
  return {
    db: {
      get: which === "writes" ? own.db.get : (key) => one(inOutage.get, { key }, (at) => self(at).db.get(key)),
      put: (key, value, ttl) => one(inOutage.put, { key, ttl }, (at) => self(at).db.put(key, value, ttl)),
      add: (key, value, ttl) => one(inOutage.add, { key, ttl }, (at) => self(at).db.add(key, value, ttl)),
      delete: (key) => one(inOutage.delete, { key }, (at) => self(at).db.delete(key))
    },
    many: {
      isByHand: own.many.isByHand,
      get:
        which === "writes"
          ? own.many.get
          : (keys, onResult) => many(inOutage.get, targets(keys), (at) => self(at).many.get(keys, onResult)),
      put: (entries) => many(inOutage.put, entries, (at) => self(at).many.put(entries)),
      add: (entries) => many(inOutage.add, entries, (at) => self(at).many.add(entries)),
      delete: (keys) => many(inOutage.delete, targets(keys), (at) => self(at).many.delete(keys))
    }
  }
}

/** The client with other commands on keys, and perhaps others without one. All else is forwarded to it. */
export const decorate = (
  service: GhostDBService,
  door: Door,
  data: Commands,
  changes: Partial<Omit<CompleteService, keyof CompleteCommands>>
): GhostDBService => {
  const db = complete(service)
  const decorated: CompleteService = {
    flush: db.flush,
    ping: db.ping,
    nodeSize: (node) => db.nodeSize(node),
    leader: db.leader,
    getSnitchMetrics: db.getSnitchMetrics,
    getWatchdogMetrics: db.getWatchdogMetrics,
    topology: db.topology,
    ...data.db,
    ...changes
  }
  return PerClient.carry(decorated, door, data.many)
}

/** The commands of a client. */
interface ClientCommands {
  readonly db: CompleteService
  readonly many: ManyKeys.ManyKeys
}

/** The service of a new client with its door. Its writes detach the work in flight for their keys. */
export const attach = (
  commands: Run<ClientCommands>,
  door: Door
): { readonly db: GhostDBService; readonly many: ManyKeys.ManyKeys } => {
  const own = commands()
  const data = apply((how) => (how === undefined ? own : commands(how)), "writes", {
    one: (_, { key }, run) => {
      // Made here, so that an invalid argument is found while its caller is on the stack.
      const write = run()
      return Effect.suspend(() =>
        PerClient.writing(door.shared, [key], (how) => (how === undefined ? write : run(how)))
      )
    },
    many: (_, targets, run) =>
      Effect.flatMap(Intent.current, ({ startedAt }) =>
        startedAt === undefined
          ? PerClient.writing(
              door.shared,
              targets.map(({ key }) => key),
              run
            )
          : run({ startedAt })
      )
  })
  const flush = Effect.suspend(() => {
    for (const guest of door.shared.guests) guest.flushing()
    return own.db.flush
  })
  const many = { ...data.many, putLoaded: own.many.put }
  return { db: decorate(own.db, door, { ...data, many }, { flush }), many }
}
