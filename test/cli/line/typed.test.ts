/** What people type: the message names the cause, and the command that works. */

import { execFileSync } from "node:child_process"
import { mkdtempSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Result } from "effect"
import * as FastCheck from "fast-check"
import { commands } from "../../../src/cli/commands/definitions.ts"
import { read } from "../../../src/cli/line/arguments.ts"
import { commandLine, withQuotes } from "../../../src/cli/line/shell.ts"
import { prop } from "../../support/prop.ts"
import { cliFor, cluster, expectEnd, folder, live } from "../scene.ts"
import { runHere } from "../support.ts"

/** The words that a POSIX shell passes to `ghostdb`. */
const wordsOf = (line: string): ReadonlyArray<string> =>
  execFileSync("sh", ["-c", `ghostdb() { printf '%s\\n' "$@"; }; ${line}`], { encoding: "utf8" })
    .split("\n")
    .slice(0, -1)

describe("a value whose quotes the shell has changed", () => {
  const value = '{"price": 3107.3}'
  const cases: ReadonlyArray<readonly [shell: string, ReadonlyArray<string>]> = [
    ["cmd.exe keeps single quotes and splits at the blank", ["'{price:", "3107.3}'"]],
    ["PowerShell 5 drops double quotes", ["{price: 3107.3}"]],
    ["a POSIX shell without any quotes", ["{price:", "3107.3}"]]
  ]
  for (const [shell, words] of cases) {
    live(shell, () =>
      Effect.gen(function* () {
        const { file } = yield* cluster({ nodes: 1 })
        const typed = ["put", "AMZN", ...words, "--ttl", "5m"]
        const here = yield* runHere(typed, { nodes: file })
        const advice = `ghostdb put AMZN '${value}' --ttl 5m`
        expectEnd(2, "", `ghostdb: JSON needs double quotes, and the shell may have removed them: ${advice}\n`)(here)
        expectEnd(0, "STORED\n", "")(yield* runHere(wordsOf(advice), { nodes: file }))
        expectEnd(0, '{"price":3107.3}\n', "")(yield* runHere(["get", "AMZN"], { nodes: file }))
        const onWindows = yield* runHere(typed, { nodes: file, env: { OS: "Windows_NT" } })
        assert.include(
          onWindows.stderr,
          'in cmd.exe, ghostdb put AMZN "{\\"price\\": 3107.3}" --ttl 5m; in PowerShell, ghostdb put AMZN \'{\\"price\\": 3107.3}\' --ttl 5m'
        )
      })
    )
  }

  it("is guessed only where it is an object or an array", () => {
    assert.strictEqual(withQuotes("{name: Ann Lee, tags: [a, 1, null]}"), '{"name": "Ann Lee", "tags": ["a", 1, null]}')
    assert.strictEqual(withQuotes("'[1, 2]'"), "[1, 2]")
    assert.strictEqual(withQuotes("{'a': 1}"), '{"a": 1}')
    for (const text of ["hello", "'hello'", '{"a": 1}', "{a", "{url: http://a}", "", "'"]) {
      assert.isUndefined(withQuotes(text), text)
    }
  })

  prop(
    "any words come back from the shell as they were",
    [FastCheck.array(FastCheck.string({ minLength: 1 }))],
    ([all]) => {
      const words = all.filter((word) => !/[\n\0]/.test(word))
      assert.deepStrictEqual(wordsOf(commandLine(words, false)), words.length === 0 ? [""] : words)
    },
    { fastCheck: { numRuns: 20 } }
  )
})

describe("a value that is something else", () => {
  live("text with blanks, and the name of a file", () =>
    Effect.gen(function* () {
      const { file, ghostdb } = yield* cluster({ nodes: 1 })
      expectEnd(
        2,
        "",
        "ghostdb: a value with blanks goes in quotes: ghostdb put greeting 'Hello, world' --string\n"
      )(yield* ghostdb(["put", "greeting", "Hello,", "world"]))
      const content = join(mkdtempSync(join(folder, "typed-")), "my data.json")
      writeFileSync(content, "[1]")
      for (const name of [content, `@${content}`]) {
        expectEnd(
          2,
          "",
          `ghostdb: ${content} is a file: to store its content, ghostdb put k --ttl 300s < '${content}'\n`
        )(yield* ghostdb(["put", "k", name, "--ttl", "5m"]))
      }
      expectEnd(0, "STORED\n", "")(yield* ghostdb(["put", "k", content, "--string"]))
      assert.include(
        (yield* runHere(["put", "k", content], { nodes: file, env: { OS: "Windows_NT" } })).stderr,
        `cmd /c "ghostdb put k < "${content}""`
      )
    })
  )

  live("20,000 arrays within each other", () =>
    Effect.gen(function* () {
      const { ghostdb, servers } = yield* cluster({ nodes: 1 })
      const deep = `${"[".repeat(20_000)}${"]".repeat(20_000)}`
      expectEnd(
        2,
        "",
        "ghostdb: the value is nested too deeply, in thousands of arrays or objects; --string stores text as it is\n"
      )(yield* ghostdb(["put", "k"], deep))
      assert.strictEqual(yield* servers[0]!.node.size, 0)
      expectEnd(0, "STORED\n", "")(yield* ghostdb(["put", "k", "--string"], deep))
    })
  )
})

describe("nodes that are taken for a file", () => {
  const cases: ReadonlyArray<readonly [string, string]> = [
    ["localhost", "localhost; for a node of that name, write localhost:7991: "],
    ["cache-1:7991 cache-2:7991", "cache-1:7991 cache-2:7991; for these nodes, write cache-1:7991,cache-2:7991: "],
    ["./none.conf", "./none.conf: "],
    ["", '"": ']
  ]
  for (const [nodes, message] of cases) {
    live(JSON.stringify(nodes), () =>
      Effect.gen(function* () {
        const { code, stderr } = yield* cliFor("unused").ghostdb(["get", "k", "--nodes", nodes])
        assert.strictEqual(code, 2)
        assert.isTrue(stderr.startsWith(`ghostdb: there is no nodes file ${message}--nodes or GHOSTDB_NODES`), stderr)
      })
    )
  }
})

describe("no value", () => {
  live("is reported as missing instead of as invalid JSON, and --string stores an empty text", () =>
    Effect.gen(function* () {
      const { ghostdb } = yield* cluster({ nodes: 1 })
      const message = "ghostdb: no value: pass it after the key, or through standard input\n"
      expectEnd(2, "", message)(yield* ghostdb(["put", "k"], "\n"))
      expectEnd(0, "STORED\n", "")(yield* ghostdb(["put", "k", "--string"], ""))
    })
  )
})

describe("too many words", () => {
  const cases: ReadonlyArray<readonly [string, string]> = [
    ["put k 5 --ttl 5 minutes", "a time is one word: --ttl 5minutes"],
    [
      "ping 10.0.0.1:7991 10.0.0.2",
      "ping takes no argument: for these nodes, ghostdb ping --nodes 10.0.0.1:7991,10.0.0.2"
    ],
    ["flush all", "flush takes no argument"],
    ["get a b", "get takes KEY, not 2 words"]
  ]
  for (const [line, message] of cases) {
    live(line, () => Effect.map(cliFor("unused").ghostdb(line.split(" ")), expectEnd(2, "", `ghostdb: ${message}\n`)))
  }
})

describe("commands that GhostDB does not have", () => {
  const cases: ReadonlyArray<readonly [string, string]> = [
    [
      "ttl",
      "unknown command ttl: ghostdb get KEY --explain shows the time left; ghostdb put KEY VALUE --ttl 5m sets it"
    ],
    ["KEYS", "unknown command KEYS: no server lists its keys; ghostdb size counts them"],
    ["constructor", "unknown command constructor"],
    ["__proto__", "unknown command __proto__"],
    ["toString", "unknown command toString"],
    ["", 'unknown command ""']
  ]
  for (const [word, message] of cases) {
    live(JSON.stringify(word), () =>
      Effect.map(cliFor("unused").ghostdb([word, "k"]), expectEnd(2, "", `ghostdb: ${message}\n`))
    )
  }
})

describe("logs", () => {
  live("of warnings are empty if there is nothing to warn of", () =>
    Effect.gen(function* () {
      const { ghostdb } = yield* cluster({ nodes: 1 })
      expectEnd(0, "STORED\n", "")(yield* ghostdb(["put", "k", "1", "--log-level", "warning"]))
      expectEnd(0, "1\n", "")(yield* ghostdb(["get", "k", "--log-level", "warning"]))
    })
  )
})

describe("the words of a command line", () => {
  const options = commands.flatMap(({ name, options }) =>
    name === "put" ? options.map(({ name }) => `--${name}`) : []
  )
  const word = FastCheck.oneof(
    FastCheck.constantFrom("put", "help", "--", "-h", "--help", "-1", "-", "", "--=", "--ttl=", ...options),
    FastCheck.string({ unit: "binary" })
  )

  prop("are a request or one error, and no argument is lost or changed", [FastCheck.array(word)], ([words]) => {
    const request = read(words, commands)
    if (Result.isFailure(request)) return assert.notStrictEqual(request.failure.message, "")
    if (request.success._tag !== "Run") return
    const { command, given } = request.success
    for (const { name } of command.arguments) if (given.has(name)) assert.include(words, given.get(name))
  })

  prop("after -- are the arguments", [FastCheck.string({ unit: "binary" }), FastCheck.jsonValue()], ([key, json]) => {
    const value = JSON.stringify(json)
    const line = Result.getOrThrow(read(["put", "--json", "--", key, value], commands))
    assert(line._tag === "Run")
    assert.deepStrictEqual(Object.fromEntries(line.given), { json: "true", KEY: key, "[VALUE]": value })
  })

  live("end in an exit code and one line, whatever they are", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 1 })
      const command = FastCheck.constantFrom("get", "put", "add", "delete", "size", "ring", "metrics", "leader", "ping")
      const line = FastCheck.tuple(command, FastCheck.array(word, { maxLength: 5 }))
      const lines = yield* Effect.promise(() => FastCheck.sample(line, { numRuns: 100, seed: 1 }))
      for (const [command, more] of lines) {
        const words = [command, ...more]
        const { code, stderr } = yield* runHere(words, { nodes: file, input: "1" })
        assert.include([0, 1, 2, 3], code, JSON.stringify(words))
        assert.match(stderr, /^(?:ghostdb: [^\n]*\n)?$/)
      }
    })
  )
})
