/**
 * Every way to write, against every state in which a near cache can have the entry, for each way in which it learns of
 * the write. `writers.ts` has the ways, and `../cache/table-driven/table.ts` explains a row. The rows that need Redis are in
 * `test/redis/tracking/near-table.test.ts`.
 */
import { describe } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, type Scope } from "effect"
import { type CacheNode, GhostDB, type GhostDBOptions, type GhostDBService, Invalidations } from "effect-ghostdb"
import { start } from "../cache/table-driven/scenes.ts"
import { table, without } from "../cache/table-driven/table.ts"
import { settle } from "../support/cache.ts"
import { anotherProcess, inProcess } from "../support/clusters.ts"
import { pass } from "../support/logged.ts"
import { ofTenant } from "../support/wrappers.ts"
import {
  keyspaceSize,
  makeServer,
  type NearOptions,
  nearCacheOn,
  noAnswer,
  onWrites,
  type Trouble
} from "./processes.ts"
import { all, distinct, type Name, type State, type Writer, writers } from "./writers.ts"

const rule = table(writers, Layer.empty)

interface Setup {
  /** The process that writes: the reader's own, another one with a near cache on the same channel, or one without. */
  readonly writer: "own" | "near" | "plain"
  readonly channel?: Effect.Effect<NearOptions["invalidations"]>
  readonly node?: CacheNode.CacheNodeOptions
  readonly client?: GhostDBOptions
  readonly wrap?: (db: GhostDBService) => GhostDBService
  /** Waits until the channel has delivered what it knows. */
  readonly heard?: Effect.Effect<unknown>
}

/** A reader with a near cache, a writer, and a third process that has stored the way's entry. */
const sceneOf = Effect.fnUntraced(function* (setup: Setup, { fill }: Writer) {
  const { heard = settle, wrap = (db) => db } = setup
  const server = yield* makeServer(setup.node)
  const options = { invalidations: setup.channel && (yield* setup.channel) }
  const [third, own] = [yield* server.connect(), yield* server.connect(setup.client)]
  const plain = inProcess(wrap(third.db))
  yield* plain(fill)
  const reader = { ...own, ...(yield* nearCacheOn(wrap(own.db), options)) }
  const writer =
    setup.writer === "own"
      ? reader
      : { ...third, run: setup.writer === "near" ? (yield* nearCacheOn(wrap(third.db), options)).run : plain }
  return { server, plain, reader, writer, heard: setup.writer === "own" ? Effect.void : heard }
})

type Scene = Effect.Success<ReturnType<typeof sceneOf>>

const throughNodes = Effect.succeed(Invalidations.throughNodes)
const renaming = (db: GhostDBService) => ofTenant(db, "tenant")

const fillers = Array.from({ length: keyspaceSize }, (_, at) => [`filler ${at}`, at] as const)

/** The replies that a way's write makes old are those to the requests with this text. */
const outdatedBy = ({ isByTag }: Writer) => (isByTag === true ? "\\u0001" : "")

/** Runs a write that must not wait for a read in flight. */
const atOnce = <E, R>(write: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* start(write)
    yield* Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe())))
      ? Fiber.join(fiber)
      : Effect.die(new Error("the write waits"))
  })

type Ways = ReadonlyArray<Name>

/** Adds the rows of a setup. They have the `usual` ways, but for the states that are given more. */
const rules = (setup: Setup, usual: Ways, more: { held?: Ways; inFlight?: Ways; evicted?: Ways } = {}) => {
  const row = (
    title: string,
    ways: Ways,
    gives: unknown,
    program: (way: Writer, scene: Scene) => Effect.Effect<unknown, unknown, Scope.Scope>
  ) => rule(title, { ways, gives }, (way) => Effect.flatMap(sceneOf(setup, way), (scene) => program(way, scene)))

  row(
    "a value or an absence that is held ends",
    more.held ?? usual,
    ["old", true, "ended"],
    (way, { heard, reader, writer }) =>
      Effect.gen(function* () {
        const state = reader.run(way.state)
        const before = yield* Effect.andThen(state, state)
        const { hits } = yield* reader.stats
        yield* Effect.all([writer.run(way.write), heard])
        return [before, hits > 0, yield* state]
      })
  )

  /** An entry and its tag's version, and without fences its key's version. */
  const entryReads = setup.node?.emulateQuirks === true ? 3 : 2

  rule(
    "other entries stay held, and the next read of this one is held again",
    {
      ways: usual,
      gives: [0, 0],
      except: [
        { ways: ["plain flush"], gives: [1, 0], because: "it ends all entries" },
        {
          ways: ["expireTags", "clear"],
          gives: [0, entryReads],
          because: "the node is asked before versions end an entry"
        }
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { heard, reader, writer } = yield* sceneOf(setup, way)
        const [state, other] = [reader.run(way.stateInBatch), reader.run(GhostDB.get("other"))]
        yield* Effect.all([state, other, writer.run(way.write), heard, state])
        return [yield* reader.readsOf(other), yield* reader.readsOf(state)]
      })
  )

  /** A load in the reader's own process joins the get in flight, and so does not overlap it. */
  const overlapping = (ways: Ways) => (setup.writer === "own" ? without(ways, "a load") : ways)

  const inFlight = (read: State, way: Writer, { heard, reader, writer }: Scene) =>
    Effect.gen(function* () {
      const { finish } = yield* reader.inFlight(reader.run(read), outdatedBy(way))
      yield* Effect.all([atOnce(writer.run(way.write)), heard, finish])
      return yield* reader.run(read)
    })

  row("the result of a get in flight is not held", overlapping(more.inFlight ?? usual), "ended", (way, scene) =>
    inFlight(way.state, way, scene)
  )

  row("the result of a batch in flight is not held", overlapping(usual), "ended", (way, scene) =>
    inFlight(way.stateInBatch, way, scene)
  )

  row(
    "a later caller neither joins a get in flight nor loses its result to it",
    overlapping(usual),
    ["ended", "ended"],
    (way, scene) =>
      Effect.gen(function* () {
        const { heard, reader, writer } = scene
        const { finish } = yield* reader.inFlight(reader.run(way.stateInBatch), outdatedBy(way))
        yield* Effect.all([atOnce(writer.run(way.write)), heard])
        const later = yield* start(reader.run(way.stateInBatch))
        yield* finish
        return [yield* Fiber.join(later), yield* reader.run(way.state)]
      })
  )

  row("what is read while the write is on its way ends with it", usual, "ended", (way, { heard, reader, writer }) =>
    Effect.gen(function* () {
      const delayed = (wait: Effect.Effect<void>) => onWrites((send) => Effect.andThen(wait, send))
      const { finish } = yield* writer.heldUp(delayed, writer.run(way.write))
      yield* Effect.all([heard, reader.run(way.stateInBatch), finish, heard])
      return yield* reader.run(way.state)
    })
  )

  // Published servers get a delete before a put, and a failure of the first ends the command.
  if (setup.node?.emulateQuirks === true) return

  const losses = {
    evicted: ({ plain }: Scene) => plain(GhostDB.putMany(fillers)),
    expired: ({ server }: Scene) => server.expire
  }
  for (const [how, lose] of Object.entries(losses)) {
    row(
      `it ends although it has been ${how} on the node`,
      (how === "evicted" && more.evicted) || usual,
      "ended",
      (way, scene) =>
        Effect.gen(function* () {
          const { heard, reader, writer } = scene
          yield* Effect.all([reader.run(way.state), lose(scene), writer.run(way.write), heard])
          return yield* reader.run(way.state)
        })
    )
  }

  // A load first creates its tags' versions, and stores nothing if that fails.
  const fallible = without(usual, "a load")

  row("it ends although the write's reply is lost", fallible, "ended", (way, { heard, reader, writer }) =>
    Effect.gen(function* () {
      const losing = onWrites((send) => Effect.andThen(send, noAnswer))
      yield* Effect.all([reader.run(way.state), writer.during(losing, Effect.exit(writer.run(way.write))), heard])
      return yield* reader.run(way.state)
    })
  )

  row(
    "it ends although the writer is interrupted before the reply",
    fallible,
    "ended",
    (way, { heard, reader, writer }) =>
      Effect.gen(function* () {
        yield* reader.run(way.state)
        const unanswered = (wait: Effect.Effect<void>) => onWrites((send) => Effect.tap(send, () => wait))
        const { fiber } = yield* writer.heldUp(unanswered, writer.run(way.write))
        yield* Effect.all([Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)), heard])
        return yield* reader.run(way.state)
      })
  )

  // A channel between near caches tells of a write when its caller has given up, which may be too early.
  if (setup.writer === "near") return

  row("it ends although the write arrives after it has failed", fallible, "ended", (way, { heard, reader, writer }) =>
    Effect.gen(function* () {
      const late: Array<Effect.Effect<unknown>> = []
      const stuck = onWrites((send) => {
        late.push(send)
        return noAnswer
      })
      yield* writer.during(stuck, Effect.exit(writer.run(way.write)))
      yield* Effect.all([reader.run(way.state), ...late, heard])
      return yield* reader.run(way.state)
    })
  )
}

const few = without(distinct, "plain deleteMany", "clear", "a load")

describe("a write of the near cache's own process", () => rules({ writer: "own" }, distinct, { inFlight: all }))

describe("a write of its own process, whose client fails open", () =>
  rules({ writer: "own", client: { failOpen: true } }, ["plain put", "plain deleteMany", "plain flush"]))

describe("a write of its own process, through a wrapper that renames keys", () =>
  rules({ writer: "own", wrap: renaming }, without(few, "plain add")))

describe("a write that the node reports", () =>
  rules({ writer: "plain", channel: throughNodes }, without(distinct, "clear", "a load"), { held: all, evicted: all }))

describe("a write that another near cache publishes", () =>
  rules({ writer: "near", channel: Invalidations.inProcess }, few, { held: all }))

describe("a write that another near cache publishes, through a wrapper that renames keys", () =>
  rules({ writer: "near", channel: Invalidations.inProcess, wrap: renaming }, ["plain put", "expireTags"]))

const onBoard: Setup = { writer: "near", channel: throughNodes, node: { emulateQuirks: true }, heard: pass(320) }

describe("a write that another near cache puts on the notice board", () => rules(onBoard, few))

// Like Redis, a service that spreads no client gives the channel no connection on which to ask for writes.
describe("a write on the notice board of a service of the user's own", () =>
  rules({ ...onBoard, node: {}, wrap: anotherProcess }, ["plain put"]))

/** A scene whose reader can lose its channel. The channel is down while `inOutage` runs an effect, and back after it. */
type Unsteady = Scene & {
  readonly inOutage: <A, R>(effect: Effect.Effect<A, unknown, R>) => Effect.Effect<A, unknown, R>
}

/** `notice` and `recover` give the channel the time that it needs at each end of the outage. */
const failing = (setup: Setup, text: string, notice: (scene: Scene) => Effect.Effect<unknown>, recover: number) => {
  const trouble: Trouble = (send, command, body) => (`${command} ${body}`.includes(text) ? noAnswer : send)
  return (way: Writer) =>
    Effect.map(
      sceneOf(setup, way),
      (scene): Unsteady => ({
        ...scene,
        inOutage: (effect) =>
          Effect.tap(scene.reader.during(trouble, Effect.andThen(notice(scene), effect)), () => pass(recover))
      })
    )
}

/** A broker that loses what is published while it is down, and says when that begins and ends. */
const onBroker = Effect.fnUntraced(function* (way: Writer) {
  const broker = yield* Invalidations.inProcess
  let isDown = false
  const publish: typeof broker.publish = (message) => (isDown ? Effect.void : broker.publish(message))
  const setDown = (silent: boolean) =>
    Effect.suspend(() => {
      isDown = silent
      return Effect.andThen(broker.publish({ _tag: "All", silent }), settle)
    })
  const scene = yield* sceneOf({ writer: "near", channel: Effect.succeed({ ...broker, publish }) }, way)
  const unsteady: Unsteady = {
    ...scene,
    inOutage: (effect) =>
      Effect.andThen(
        setDown(true),
        Effect.tap(effect, () => Effect.andThen(settle, setDown(false)))
      )
  }
  return unsteady
})

const endPoll = ({ server }: Scene) => Effect.all([Effect.sync(() => server.node.writes.wakeWaiting()), settle])

for (const [name, unsteady] of Object.entries({
  "the node's reports": failing({ writer: "plain", channel: throughNodes }, "writes ", endPoll, 500),
  "the notice board": failing(onBoard, "notices:", () => pass(160), 320),
  "a broker": onBroker
})) {
  describe(`a write during an outage of ${name}`, () => {
    const ways = without(few, "plain flush", "plain add")

    rule("it is seen at once, and entries are held again afterwards", { ways, gives: ["ended", "ended", 0] }, (way) =>
      Effect.gen(function* () {
        const { inOutage, reader, writer } = yield* unsteady(way)
        const state = reader.run(way.stateInBatch)
        yield* state
        const during = yield* inOutage(Effect.andThen(Effect.all([state, writer.run(way.write)]), state))
        const other = reader.run(GhostDB.get("other"))
        return [during, yield* state, yield* Effect.andThen(other, reader.readsOf(other))]
      })
    )

    rule("a get that is in flight all the while is not held", { ways, gives: "ended" }, (way) =>
      Effect.gen(function* () {
        const { inOutage, reader, writer } = yield* unsteady(way)
        const { finish } = yield* reader.inFlight(reader.run(way.state), outdatedBy(way))
        yield* Effect.all([inOutage(writer.run(way.write)), finish])
        return yield* reader.run(way.state)
      })
    )

    rule("a get that is in flight when the outage ends is not held", { ways, gives: "ended" }, (way) =>
      Effect.gen(function* () {
        const { inOutage, reader, writer } = yield* unsteady(way)
        const read = reader.inFlight(reader.run(way.state), outdatedBy(way))
        const { finish } = yield* inOutage(Effect.tap(read, () => writer.run(way.write)))
        return yield* Effect.andThen(finish, reader.run(way.state))
      })
    )

    rule("a later caller does not join a get in flight", { ways, gives: "ended" }, (way) =>
      Effect.flatMap(unsteady(way), ({ inOutage, reader, writer }) =>
        Effect.gen(function* () {
          const { finish } = yield* reader.inFlight(reader.run(way.stateInBatch), outdatedBy(way))
          yield* writer.run(way.write)
          const later = yield* start(reader.run(way.stateInBatch))
          return yield* Effect.andThen(finish, Fiber.join(later))
        }).pipe(inOutage)
      )
    )
  })
}
