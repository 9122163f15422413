/** A server that refuses a lease for a moment does not end leases. `REDIS_SERVER` with Redis 6.2 tries its own words. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { faultOf, isDemoted, lacksCommand } from "../../../src/redis/connection/Faults.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { isInstalled } from "../programs.ts"
import { call as callOn, freePort, masters, start } from "../servers.ts"

const store = GhostDB.forSchema(Schema.String, { prefix: "own:", ttl: 60 })

const setUp = Effect.gen(function* () {
  const { client, port } = yield* Effect.flatMap(freePort, (port) =>
    start(port, "--user", "app", "on", ">secret", "~*", "+@all")
  )
  const call = (command: string) => {
    const [name = "", ...args] = command.split(" ")
    return Effect.promise(() => client.call(name, args))
  }
  const db = yield* Redis.make({ url: `redis://app:secret@127.0.0.1:${port}` })
  const { layer, lines } = recorder()
  const load = (key: string, value: Effect.Effect<string>) =>
    store.getOrElse(key, value).pipe(Effect.provideService(GhostDB, db), Effect.provide(layer))
  /** What the key holds after a load during which another program has run these commands and then written the key. */
  const afterRace = (key: string, ...commands: ReadonlyArray<string>) => {
    const meanwhile = Effect.forEach([...commands, `set ghostdb:own:${key} "new"`], call)
    return Effect.andThen(load(key, Effect.as(meanwhile, "old")), db.get(`own:${key}`))
  }
  return { afterRace, call, lines, load }
})

describe.skipIf(!isInstalled)("after a refused lease", () => {
  it.effect("the next load is guarded again, whichever right was missing, and no lease is left for ever", () =>
    Effect.gen(function* () {
      const { afterRace, call, lines, load } = yield* setUp
      for (const right of ["evalsha", "type", "rpush", "pexpire"]) {
        yield* call(`acl setuser app -${right}`)
        const left = Effect.map(call(`pttl ghostdb:own:without-${right}`), String)
        expect([right, yield* load(`without-${right}`, left)]).toEqual([right, "-2"])
        expect(yield* call(`get ghostdb:own:without-${right}`)).toBeNull()
        yield* call(`acl setuser app +${right}`)
        expect([right, yield* afterRace(right)]).toEqual([right, Option.some("new")])
      }
      expect(lines).toHaveLength(1)
    })
  )

  it.effect("for a full server or a forbidden key, not even that load stores an old value", () =>
    Effect.gen(function* () {
      const { afterRace, call, lines } = yield* setUp
      yield* call("config set maxmemory 1")
      expect(yield* afterRace("full", "config set maxmemory 0")).toEqual(Option.some("new"))
      if (!String(yield* call("info server")).includes("redis_version:6")) {
        yield* call("acl setuser app resetkeys %R~*")
        expect(yield* afterRace("read-only", "acl setuser app allkeys")).toEqual(Option.some("new"))
      }
      expect(yield* afterRace("later")).toEqual(Option.some("new"))
      expect(JSON.stringify(lines)).not.toContain("scripts")
    })
  )

  it.effect("each master of a Cluster that refuses writes is named", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8000, 16_383])
      const db = yield* Redis.make(options)
      const { layer, lines } = recorder()
      for (const server of servers) yield* callOn(server, "config", "set", "maxmemory", 1)
      const loads = Effect.forEach("abcdefgh", (key) => store.getOrElse(key, Effect.succeed("x")))
      yield* loads.pipe(Effect.provideService(GhostDB, db), Effect.provide(layer))
      const refusals = lines.filter(({ text }) => text.includes("refuses writes"))
      expect(servers.map(({ port }) => refusals.filter(({ text }) => text.includes(`:${port}`)).length)).toEqual([1, 1])
    })
  )

  it.effect("a server that has refused for long is asked twice a minute", () =>
    Effect.gen(function* () {
      const { afterRace, call, load } = yield* setUp
      yield* call("acl setuser app -evalsha")
      yield* load("first", Effect.succeed("x"))
      yield* TestClock.adjust("1 hour")
      for (const key of ["a", "b", "c"]) yield* load(key, Effect.succeed("x"))
      expect(yield* call("info errorstats")).toContain("errorstat_NOPERM:count=2\r")
      yield* call("acl setuser app +evalsha")
      yield* TestClock.adjust("30 seconds")
      expect(yield* afterRace("later")).toEqual(Option.some("new"))
    })
  )
})

it("the errors of scripts are read in the words of Redis 6.2 too", () => {
  const wrapped = (inner: string) =>
    Object.assign(new Error(`ERR Error running script (call to f_baea53): @user_script:9: @user_script: 9: ${inner}`), {
      name: "ReplyError"
    })
  const fault = (inner: string) => faultOf(wrapped(inner))
  expect(fault("-OOM command not allowed when used memory > 'maxmemory'.").detail).toMatch(/^OOM/)
  expect(isDemoted(fault("-READONLY You can't write against a read only replica."))).toBe(true)
  expect(lacksCommand(fault("The user executing the script can't run this command or subcommand"))).toBe(true)
})
