/**
 * `npm run check:released`: whether everything that a release offered is still there: exports, members, arguments, options and
 * their words in both editions, command lines, and the routes of the servers. Runs the programs of those releases, too.
 */
import process from "node:process"
import { Cause, Effect, Exit, References } from "effect"
import { isInstalled } from "../redis/programs.ts"
import { freePort, start } from "../redis/servers.ts"
import * as third from "./0.1.0-7e3bb5f/program.ts"
import * as first from "./0.1.0-61ab8d7/program.ts"
import * as second from "./0.1.0-450521b/program.ts"
import * as fourth from "./0.2.0-8f2ed6e/program.ts"
import * as fifth from "./0.3.0-7b125c3/program.ts"
import * as sixth from "./0.4.0-65f182a/program.ts"
import * as seventh from "./0.5.0-1e3acdd/program.ts"
import * as eighth from "./0.6.0-f53ebfb/program.ts"
import * as ninth from "./0.7.0-78c141e/program.ts"
import * as tenth from "./0.8.0-c0bb0de/program.ts"
import * as eleventh from "./0.9.0-793bfd2/program.ts"
import * as twelfth from "./0.10.0-e14565d/program.ts"
import * as twelfthOnV3 from "./0.10.0-e14565d/program-v3.ts"
import * as thirteenth from "./0.11.0-68d9281/program.ts"
import * as thirteenthOnV3 from "./0.11.0-68d9281/program-v3.ts"
import { missing } from "./check.ts"
import { accepted, refused } from "./commandLines.ts"
import type { ReleaseName } from "./releases.ts"
import { unansweredRoutes } from "./routes.ts"

/** Runs a part of a program on a Redis server of its own, if the machine has that. */
const withRedis = (part: (url: string) => Effect.Effect<void, unknown>) =>
  isInstalled
    ? Effect.scoped(Effect.flatMap(Effect.flatMap(freePort, start), ({ port }) => part(`redis://127.0.0.1:${port}`)))
    : Effect.void

const programs: Readonly<Record<ReleaseName, Effect.Effect<void, unknown>>> = {
  "0.1.0-61ab8d7": first.program,
  "0.1.0-450521b": Effect.andThen(second.program, withRedis(second.onRedis)),
  "0.1.0-7e3bb5f": Effect.andThen(third.program, withRedis(third.onRedis)),
  "0.2.0-8f2ed6e": Effect.andThen(fourth.program, withRedis(fourth.onRedis)),
  "0.3.0-7b125c3": Effect.andThen(fifth.program, withRedis(fifth.onRedis)),
  "0.4.0-65f182a": Effect.andThen(sixth.program, withRedis(sixth.onRedis)),
  "0.5.0-1e3acdd": Effect.andThen(seventh.program, withRedis(seventh.onRedis)),
  "0.6.0-f53ebfb": Effect.andThen(eighth.program, withRedis(eighth.onRedis)),
  "0.7.0-78c141e": Effect.andThen(ninth.program, withRedis(ninth.onRedis)),
  "0.8.0-c0bb0de": Effect.andThen(tenth.program, withRedis(tenth.onRedis)),
  "0.9.0-793bfd2": eleventh.program,
  "0.10.0-e14565d": Effect.andThen(twelfth.program, twelfthOnV3.program),
  "0.11.0-68d9281": Effect.andThen(thirteenth.program, thirteenthOnV3.program)
}

if (!isInstalled) console.log("skipped: what the programs do on Redis, since redis-server is not installed")

const broken = Effect.forEach(Object.entries(programs), ([release, program]) =>
  program.pipe(
    Effect.provideService(References.MinimumLogLevel, "None"),
    Effect.exit,
    Effect.map((exit) =>
      Exit.isSuccess(exit) ? [] : [{ name: `test/released/${release}/program.ts`, reason: Cause.pretty(exit.cause) }]
    )
  )
)

/** Each edition has a compiler in a process of its own, so the one works while the other's sources are translated. */
const declarations = async () => {
  const [ofRoot, ofV4] = await Promise.all([missing("root"), missing("v4")])
  return [...ofRoot, ...ofV4.map(({ name, reason }) => ({ name: `effect-ghostdb/v4: ${name}`, reason }))]
}

const found = await Effect.runPromise(
  Effect.all([
    Effect.promise(declarations),
    refused(accepted),
    unansweredRoutes(),
    Effect.map(broken, (all) => all.flat())
  ])
)
for (const { name, reason } of found.flat()) console.error(`${name}: ${reason}\n`)
if (found.flat().length === 0) console.log("nothing that a release offered is missing")
else {
  console.error(`Missing or narrower than in a release: ${found.flat().length}. Programs written for it would break.
Keep the old form beside the new one: test/released/README.md.`)
  process.exitCode = 1
}
