/** The program of a seed. */
import * as Random from "../../simulation/Random.js"
import { isInProcess, type Program } from "../Program.js"
import { mixed } from "./mixed.js"
import { withNamespaces } from "./namespaces.js"
import { races } from "./races.js"
import { type Choices, settingOf } from "./setting.js"

/** Without a server, the first client takes the steps of all, and has no troubles. */
const inOneProcess = (program: Program): Program => ({
  ...program,
  server: { kind: program.server.kind },
  clients: program.clients.slice(0, 1).map(({ layers }) => ({ layers })),
  troubles: []
})

/** One program in four is a random mix of calls. The others are made of races, which such a mix seldom has. */
export const generate = (seed: number, choices: Choices): Program => {
  const random = Random.make(seed, "model")
  const draw = { mixed, races }[choices.kind ?? (seed % 4 === 0 ? "mixed" : "races")]
  const program = withNamespaces(random, { seed, ...draw(random, settingOf(random, choices)) })
  return isInProcess(program.server) ? inOneProcess(program) : program
}
