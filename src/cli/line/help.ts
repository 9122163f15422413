/** The help texts, from the definitions of the commands. Pure. */

import { exitCodes } from "../terminal/exit.ts"
import type { Paint } from "../terminal/output.ts"
import { commonOptions, standaloneOptions, usageOf } from "./arguments.ts"
import type { Definition } from "./define.ts"
import type { Parameter } from "./parameters.ts"

type Pair = readonly [term: string, text: string]

const optionPair = ({ description, name, placeholder = "" }: Parameter): Pair => [
  `${name === "help" ? "-h, " : ""}--${name} ${placeholder}`.trimEnd(),
  description
]

const exits: ReadonlyArray<Pair> = Object.entries({
  [exitCodes.done]: "done",
  [exitCodes.no]:
    "the answer is no: a miss, NOT_STORED, NOT_FOUND, UNCONFIRMED, ERR_FLUSH, no leader, a node that does not answer a ping",
  [exitCodes.usage]: "the command line, value, key or nodes cannot be used, or a server cannot listen on its port",
  [exitCodes.noMoreServers]: "no node served the command",
  [exitCodes.bug]: "a bug in ghostdb",
  [exitCodes.notWritten]: "the output cannot be written: the disk is full",
  "128+n": "ended by signal n; serve ends with 0"
})

/** The words of a text on lines of at most `width` characters; a word that is longer has a line of its own. */
export const wrap = (text: string, width: number): ReadonlyArray<string> => {
  const lines: Array<string> = []
  let line = ""
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else line = line === "" ? word : `${line} ${word}`
  }
  return [...lines, line]
}

/** The minimum width of a text next to its term, in characters; on a narrower terminal it goes below the term. */
const minTextWidth = 24

const pairs = (all: ReadonlyArray<Pair>, width: number): ReadonlyArray<string> => {
  const term = Math.max(...all.map(([term]) => term.length))
  const indent = term + 4
  if (width - indent < minTextWidth) {
    return all.flatMap(([term, text]) => [`  ${term}`, ...wrap(text, width - 6).map((line) => `      ${line}`)])
  }
  return all.flatMap(([name, text]) =>
    wrap(text, width - indent).map((line, i) => `  ${(i === 0 ? name : "").padEnd(term)}  ${line}`)
  )
}

const page =
  (
    usage: string,
    about: ReadonlyArray<string>,
    lists: Record<string, ReadonlyArray<Pair>>,
    examples: ReadonlyArray<string>
  ) =>
  (paint: Paint, width: number): string =>
    [
      `${paint("bold", "Usage:")} ghostdb ${usage} [options]\n`,
      ...about.flatMap((text) => (text === "" ? [] : wrap(text, width))),
      ...Object.entries({ ...lists, "Exit codes": exits }).flatMap(([title, list]) => [
        `\n${paint("bold", title)}`,
        ...pairs(list, width)
      ]),
      `\n${paint("bold", "Examples")}`,
      ...examples.map((example) => `  ghostdb ${example}`)
    ].join("\n")

export const ofCommand = (command: Definition) => {
  const { details, examples, options, summary } = command
  const lists = { Options: [...options, ...commonOptions].map(optionPair) }
  return page(usageOf(command), [`${summary}.`, details.join(" ")], lists, examples)
}

export const ofProgram = (commands: ReadonlyArray<Definition>) =>
  page(
    "COMMAND",
    ["Inspects and operates a cache on GhostDB's nodes, or with --store URL on Redis or Valkey."],
    {
      Commands: commands.map((command) => [usageOf(command), command.summary]),
      Options: [
        ["-h, --help", "this text; ghostdb COMMAND --help shows a command's options"],
        ...standaloneOptions.map(optionPair)
      ],
      Environment: [
        ["GHOSTDB_NODES", "the nodes or the URL of Redis, unless --nodes or --store is given"],
        ["GHOSTDB_CA, GHOSTDB_REPLICAS", "the same for --ca and --replicas"],
        ["GHOSTDB_TOKEN", "the nodes' token, unless a header gives an Authorization; for serve, its --token"],
        ["GHOSTDB_HEADERS", "headers of each request, one a line, in addition to --header"],
        ["GHOSTDB_PREFIX", "on Redis, the same for --prefix"],
        ["GHOSTDB_PASSWORD", "the password of Redis, unless its URL has one"],
        ["NO_COLOR", "no colours, if it is set to anything"],
        ["LC_ALL, LC_CTYPE, LANG", "bars and trends are in ASCII if the locale is not UTF-8"]
      ]
    },
    [
      "serve --nodes 3 &",
      "put AMZN '{\"price\": 3107.3}' --ttl 5m",
      "get AMZN --json | jq .value",
      "expire user:7 --store redis://localhost:6379",
      "top --nodes https://config.example/gdb.conf",
      "--completions bash > ghostdb.bash"
    ]
  )
