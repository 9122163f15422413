/** The completion scripts for shells, from the definitions of the commands. Pure. */
import * as Completions from "effect/cli/Completions"
import { commonOptions, shortNames, standaloneOptions } from "./arguments.ts"
import type { Definition } from "./define.ts"
import { type Parameter, wordOf } from "./parameters.ts"

const typeOf = ({ choices, kind }: Parameter): Completions.FlagType => {
  if (kind === "flag") return { _tag: "Boolean" }
  return choices === undefined ? { _tag: "String" } : { _tag: "Choice", values: choices }
}

const flagOf = (option: Parameter): Completions.FlagDescriptor => ({
  name: option.name,
  aliases: [...shortNames].flatMap(([short, name]) => (name === option.name ? short.slice(1) : [])),
  description: option.description,
  type: typeOf(option),
  repeatable: option.repeats,
  // Otherwise the script would offer `--no-json` beside `--json`.
  negation: false
})

const argumentOf = (argument: Parameter): Completions.ArgumentDescriptor => ({
  name: wordOf(argument),
  description: argument.description,
  required: !argument.name.startsWith("["),
  variadic: argument.repeats === true,
  type: { _tag: "String" }
})

/** The script of `--completions SHELL`. That of `sh` is the one for bash. */
export const completions = (commands: ReadonlyArray<Definition>, shell: string): string =>
  Completions.generate("ghostdb", shell === "zsh" || shell === "fish" ? shell : "bash", {
    name: "ghostdb",
    description: undefined,
    flags: [...commonOptions, ...standaloneOptions].map(flagOf),
    arguments: [],
    subcommands: commands.map((command) => ({
      name: command.name,
      description: command.summary,
      flags: [...command.options, ...commonOptions].map(flagOf),
      arguments: command.arguments.map(argumentOf),
      subcommands: []
    }))
  })
