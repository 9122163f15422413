/** Runs the mixes. Each contender keeps one process for all of them, and all get the same requests in turns. */
import { join } from "node:path"
import { Array as Arr, Effect } from "effect"
import { Redis } from "ioredis"
import { host } from "../calls/Place.js"
import { scriptIn } from "../compile.js"
import { turnsOf } from "../guide/measure.js"
import type { Places } from "../guide/places.js"
import { type ProcessError, script } from "../processes.js"
import type * as Caller from "./caller.js"
import { type Block, type Figures, figuresOf, type Metered, wrongOf } from "./figures.js"
import type { Contender, Mix } from "./plan.js"
import { type Request, sequence, tour } from "./requests.js"
import type * as Server from "./server.js"

export interface Options {
  /** The compiled checkout, and that of `--against`. */
  readonly own: string
  readonly against: string | undefined
  readonly contenders: ReadonlyArray<Contender>
  readonly mixes: ReadonlyArray<Mix>
  /** How many blocks of each mix are measured. */
  readonly rounds: number
  /** How many requests each service gets before the first mix. With 0, nothing is sent that is not measured. */
  readonly warmUp: number
  /** The folder for CPU profiles. */
  readonly profile: string | undefined
}

export interface Result {
  readonly contender: Contender
  readonly figures: Figures
  /** The requests with a wrong response, including those of the warm-up before this mix. */
  readonly wrong: ReadonlyArray<Request>
}

/** One caller visits three clubs. More callers have a club each. */
const clubsOf = (callers: number) => Math.max(3, callers)

/** The requests in a block. Concurrent callers need longer ones, because they do not all end at the same time. */
const sizeOf = ({ callers, delay }: Mix) => (callers > 1 ? 300 : delay > 0 ? 100 : 200)

/** A warm-up has many writes, because the code of writes and misses runs least, and so is optimized last. */
const ofWarmUp = { writes: 10, size: 100 }

/** Starts a script of this folder, and gives a function that asks it. */
const started = <Message extends object>(from: string, name: string, ...args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const { ask, receive } = yield* script(scriptIn(from, `service/${name}`), args)
    yield* receive
    return <Answer>(message: Message) => ask(message) as Effect.Effect<Answer, ProcessError>
  })

const forbidConfig = (port: number) =>
  Effect.promise(async () => {
    const redis = new Redis({ host, port })
    await redis.acl("SETUSER", "default", "-config")
    await redis.quit()
  })

/** The results of each mix, in the order of the contenders. */
export const measure = Effect.fnUntraced(function* (places: Places, options: Options) {
  const { mixes, profile, rounds, warmUp } = options
  const askCaller = yield* started<Caller.Message>(options.own, "caller")
  const services = yield* Effect.forEach(options.contenders, (contender) =>
    Effect.gen(function* () {
      const { meter, place } = yield* places
      if (contender.forbidsConfig) yield* forbidConfig(place.redis)
      const from = contender.isOfOther ? options.against! : options.own
      const ask = yield* started<Server.Message>(from, "server", contender.cache)
      return { ask, contender, meter, place, port: 0, wrong: Arr.empty<Request>() }
    })
  )
  type Service = (typeof services)[number]
  const next = sequence()

  const call = (to: ReadonlyArray<Service>, requests: ReadonlyArray<Request>, callers: number) =>
    askCaller<ReadonlyArray<Block>>({ type: "call", ports: to.map(({ port }) => port), requests, callers })

  const compare = (requests: ReadonlyArray<Request>, blocks: ReadonlyArray<ReadonlyArray<Block>>) =>
    services.forEach(({ wrong }, at) => wrong.push(...wrongOf(requests, blocks[at]!, blocks[0]!)))

  /** Services with one caller each run at the same time, which uses all cores. */
  const unmeasured = Effect.fnUntraced(function* (requests: ReadonlyArray<Request>, callers: number) {
    const groups = callers === 1 ? [services] : Arr.chunksOf(services, 1)
    const blocks = yield* Effect.forEach(groups, (group) => call(group, requests, callers))
    compare(requests, blocks.flat().map(Arr.of))
  })

  const metered = Effect.fnUntraced(function* (service: Service, requests: ReadonlyArray<Request>, callers: number) {
    const count = service.ask<readonly [cpu: number, loads: number]>({ type: "count" })
    const spent = yield* service.meter
    const before = yield* count
    const [block] = yield* call([service], requests, callers)
    const after = yield* count
    const { postgres, redis } = yield* spent
    return { ...block!, postgres, redis, process: after[0] - before[0], loads: after[1] - before[1] } satisfies Metered
  })

  /** Without a delay, no proxy stands between a service and its servers. */
  const connect = Effect.fnUntraced(function* (delay: number, isFirst: boolean) {
    const reach = (port: number) => (delay === 0 ? Effect.succeed(port) : askCaller<number>({ type: "delay", port }))
    for (const service of services) {
      const [redis, postgres] = [yield* reach(service.place.redis), yield* reach(service.place.postgres)]
      service.port = yield* service.ask<number>({ type: "serve", place: { ...service.place, redis, postgres } })
    }
    if (warmUp === 0) return
    const clubs = Math.max(...mixes.filter((mix) => mix.delay === delay).map(({ callers }) => clubsOf(callers)))
    // A near cache holds an entry from its second read on.
    for (const requests of Arr.chunksOf([...tour(clubs), ...tour(clubs)], ofWarmUp.size)) yield* unmeasured(requests, 1)
    // Most of the code is still optimized when a service connects anew.
    for (let sent = 0; sent < (isFirst ? warmUp : warmUp / 4); sent += ofWarmUp.size) {
      yield* unmeasured(next(ofWarmUp.size, ofWarmUp.writes, clubs), 1)
    }
  })

  const run = Effect.fnUntraced(function* (mix: Mix) {
    const { callers, delay, writes } = mix
    const block = () => next(warmUp === 0 ? 100 : sizeOf(mix), writes, clubsOf(callers))
    // This opens the callers' connections, and loads what the writes of the mix before have invalidated.
    if (warmUp > 0) yield* unmeasured(block(), callers)
    const blocks = Arr.makeBy(rounds, block)
    const turns = services.map((service) => ({ service, done: Arr.empty<Metered>() }))
    const take = ({ done, service }: (typeof turns)[number]) =>
      Effect.map(metered(service, blocks[done.length]!, callers), (one) => done.push(one))
    if (profile === undefined) yield* Effect.forEach(turnsOf(turns, rounds), take)
    else {
      // A contender takes all its turns at once, so that its profile has no time of waiting for the others.
      for (const turn of turns) {
        const { ask, contender } = turn.service
        const file = join(profile, `${contender.name}-${writes}-${delay}-${callers}.cpuprofile`)
        yield* ask({ type: "start profile" })
        yield* Effect.forEach(blocks, () => take(turn))
        yield* ask({ type: "save profile", file })
      }
    }
    const requests = blocks.flat()
    compare(
      requests,
      turns.map(({ done }) => done)
    )
    return turns.map(
      ({ done, service: { contender, wrong } }): Result => ({
        contender,
        figures: figuresOf(requests, done),
        wrong: wrong.splice(0)
      })
    )
  })

  return yield* Effect.forEach(mixes, (mix, at) =>
    Effect.gen(function* () {
      if (mix.delay !== mixes[at - 1]?.delay) yield* connect(mix.delay, at === 0)
      return { mix, results: yield* run(mix) }
    })
  )
}, Effect.scoped)
