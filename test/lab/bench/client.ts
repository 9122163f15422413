/**
 * The process of one contender under one load: warms up, reports that it is ready, then runs a round for each message.
 */
import * as Schema from "effect/Schema"
import { type Contender, contenders } from "./contenders.ts"
import { keys, Load, type Sample, textOf } from "./load.ts"
import { type Contestant, measure, warmUp } from "./meter.ts"

const load = Schema.decodeUnknownSync(Schema.fromJsonString(Load))(process.argv[2])
const known: Readonly<Record<string, Contender>> = contenders
const contender = known[load.contender]
if (contender === undefined) throw new Error(`no contender ${load.contender}`)

const make = async (load: Load): Promise<Contestant> => {
  const contestant = await contender.make(load)
  // A batch has already checked its results.
  if (contestant.weight !== undefined) return contestant
  const expected = load.command === "get" ? textOf(load.bytes) : "STORED"
  // As many at a time as are measured: V8 remembers for good whether what a process allocates first is short-lived.
  for (let checked = 0; checked < keys.length; checked += load.inFlight) {
    const answers = await Promise.all(Array.from({ length: load.inFlight }, () => contestant.once()))
    if (answers.some((answer) => answer !== expected)) throw new Error(`${load.contender} answers wrongly`)
  }
  return contestant
}

// Servers of other products start empty.
if (contender.peer !== undefined && load.command === "get" && load.batch === 1) await make({ ...load, command: "put" })
const contestant = await make(load)

const send = (message: Sample | "ready") => process.send?.(message)

await warmUp(contestant, Number(process.argv[3]))
process.on("message", (millis: number) => void measure(contestant, millis).then(send))
process.on("disconnect", () => process.exit())
send("ready")
