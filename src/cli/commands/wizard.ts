/** `--wizard`: Effect's CLI module asks for the parameters in the tables of the commands. */
import * as NodeChildProcessSpawner from "@effect/platform-node/NodeChildProcessSpawner"
import * as NodeStdio from "@effect/platform-node/NodeStdio"
import * as Arr from "effect/Array"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Prompt from "effect/cli/Prompt"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import type { Definition } from "../line/define.ts"
import { type Parameter, parametersOf, wordOf } from "../line/parameters.ts"
import { UsageError } from "../terminal/exit.ts"
import { hasColour } from "../terminal/output.ts"
import { Stdio } from "../terminal/Standard.ts"

type Text = Option.Option<string>

/** The question for a parameter. Its answer is the text that a command line would give. */
const questionOf = (parameter: Parameter): Argument.Argument<Text> | Flag.Flag<Text> => {
  const { choices, description, kind, name, repeats } = parameter
  if (kind === "argument") {
    const word = Argument.withDescription(Argument.String(wordOf(parameter)), description)
    if (repeats === true) return Argument.map(Argument.atLeast(word, 1), (all) => Option.some(JSON.stringify(all)))
    return name.startsWith("[") ? Argument.optional(word) : Argument.map(word, Option.some)
  }
  if (kind === "flag") {
    return Flag.map(Flag.withDescription(Flag.Boolean(name), description), (isSet) => Option.some(`${isSet}`))
  }
  const option = choices === undefined ? Flag.String(name) : Flag.Literals(name, choices)
  return Flag.optional(Flag.withDescription(option, description))
}

const commandOf = ({ name, run, summary, table }: Definition) =>
  Command.make(name, Object.fromEntries(parametersOf(table).map((row) => [row.name, questionOf(row)])), (texts) =>
    run(new Map(Object.entries(Record.getSomes(texts))))
  ).pipe(Command.withDescription(`${summary}.`))

/** Asks for a command, unless one is `chosen`, then for its parameters, and runs it. */
export const wizard = Effect.fnUntraced(function* (
  commands: Arr.NonEmptyReadonlyArray<Definition>,
  version: string,
  chosen: Definition | undefined
) {
  const { env, input, output } = yield* Stdio
  if (input.isTTY !== true) return yield* new UsageError({ message: "--wizard needs a terminal" })
  const tree = Command.withSubcommands(Command.make("ghostdb"), Arr.map(commands, commandOf))
  const words = chosen === undefined ? ["--wizard"] : [chosen.name, "--wizard"]
  yield* Command.runWith(tree, { version, renderErrors: false })(words).pipe(
    Effect.catchIf(CliError.isCliError, ({ message }) => new UsageError({ message })),
    Effect.provideService(Prompt.Theme, Prompt.makeTheme({ colors: hasColour(output, env) })),
    Effect.provide([NodeChildProcessSpawner.layer, NodeStdio.layer])
  )
})
