import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Effect, Schedule } from "effect"
import { NodeServer } from "effect-ghostdb"
import * as HostileServer from "../support/HostileServer.ts"
import { freePort } from "../support/ports.ts"
import { hasBash, hasTerminal, isLinux } from "../support/tools.ts"
import { until } from "../support/until.ts"
import { both, cliFor, cluster, expectEnd, fileOf, folder, live, withoutMillis } from "./scene.ts"
import { build, onTerminal, plain, type Running, session, start } from "./support.ts"

let main = ""
let removeBuild = () => {}

beforeAll(async () => {
  const built = await build()
  main = built.main
  removeBuild = built.remove
})

afterAll(() => {
  removeBuild()
})

/** The options of a load that ends after a number of commands, however long they take. */
const load = (requests: number) => ["--requests", `${requests}`, "--keys", "10", "--seconds", "1h", "--timeout", "1m"]

/** Commands on a node whose behaviour depends on the number of gets that it has had. */
const answering = Effect.fnUntraced(function* (behaviour: (gets: number) => HostileServer.Behaviour) {
  const server = yield* HostileServer.make()
  const gets = () => server.requests.filter(({ command }) => command === "get").length
  yield* server.behave((exchange) => behaviour(gets())(exchange), "badly")
  return cliFor(fileOf(server.address))
})

describe("commands on keys", () => {
  live("put, get, add and delete, as text and as JSON, with their exit codes", () =>
    Effect.gen(function* () {
      const { ghostdb, json, servers } = yield* cluster()
      yield* Effect.all(
        [
          Effect.map(ghostdb(["put", "plain", '{"a": [1, null]}', "--ttl", "5m"]), expectEnd(0, "STORED\n", "")),
          Effect.map(json(["put", "--string", "text", "-5"]), (ended) =>
            assert.deepStrictEqual(ended, { code: 0, document: { key: "text", result: "STORED" } })
          ),
          Effect.map(
            ghostdb(["add", "page", "--string", "--ttl", "60"], "a\nb\u001b[31m"),
            expectEnd(0, "STORED\n", "")
          ),
          Effect.map(ghostdb(["put", "number"], " -5 \n"), expectEnd(0, "STORED\n", ""))
        ],
        both
      )
      const entries = (yield* Effect.forEach(servers, ({ node }) => node.entries)).flat()
      assert.deepStrictEqual(
        Object.fromEntries(entries.map(({ expiresAt, key }) => [key, Number.isFinite(expiresAt)])),
        { plain: true, text: false, page: true, number: false }
      )
      yield* Effect.all(
        [
          Effect.map(ghostdb(["get", "plain"]), expectEnd(0, '{"a":[1,null]}\n', "")),
          Effect.map(ghostdb(["get", "page", "--string"]), expectEnd(0, "a\nb\u001b[31m", "")),
          Effect.map(json(["get", "number"]), (ended) =>
            assert.deepStrictEqual(ended, { code: 0, document: { key: "number", found: true, value: -5 } })
          ),
          Effect.map(ghostdb(["get", "\u001b"]), expectEnd(1, "", 'ghostdb: no value for "\\u001b"\n')),
          Effect.map(json(["get", "--", "--help"]), (ended) =>
            assert.deepStrictEqual(ended, { code: 1, document: { key: "--help", found: false } })
          ),
          Effect.map(ghostdb(["add", "plain", "1"]), expectEnd(1, "NOT_STORED\n", "")),
          Effect.map(ghostdb(["delete", "text"]), expectEnd(0, "REMOVED\n", "")),
          Effect.map(json(["delete", "nothing"]), (ended) =>
            assert.deepStrictEqual(ended, { code: 1, document: { key: "nothing", result: "NOT_FOUND" } })
          )
        ],
        both
      )
    })
  )

  live("a value that cannot be stored is reported in one line", () =>
    Effect.gen(function* () {
      const { ghostdb } = yield* cluster({ nodes: 1 })
      yield* Effect.all(
        [
          Effect.map(ghostdb(["put", "k", "{bad\u001b"]), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([code, stdout], [2, ""])
            assert.match(stderr, /^ghostdb: the value is not JSON: [ -~]*; --string stores text as it is\n$/)
          }),
          Effect.map(
            ghostdb(["put", "k", "--string"], Buffer.from([0xff])),
            expectEnd(2, "", "ghostdb: standard input is not UTF-8 text\n")
          ),
          Effect.map(
            ghostdb(["put", "k", "--string"], "x".repeat(4 * 1024 * 1024)),
            expectEnd(1, "NOT_STORED\n", "ghostdb: the request is over 4.0 MiB, or was refused\n")
          )
        ],
        both
      )
    })
  )
})

describe("commands on the cluster", () => {
  live("ping, size, ring, leader, metrics and flush, as JSON", () =>
    Effect.gen(function* () {
      const { addresses, ghostdb, json, servers } = yield* cluster({ metricsInterval: "300 millis" })
      for (const { node } of servers) yield* node.handle("put", '{"Gobj":{"Key":"k","Value":1,"TTL":-1}}')
      const owner = addresses.find((_, i) => i === 1) ?? ""
      yield* Effect.repeat(json(["metrics"]), {
        // Nine rows: each node has at least two, as a trend requires.
        until: ({ document }) => JSON.stringify(document).split('"PutRequests":1').length > 9,
        schedule: Schedule.spaced("50 millis")
      })
      yield* Effect.all(
        [
          Effect.map(json(["ping"]), (ended) =>
            assert.deepStrictEqual(withoutMillis(ended), {
              code: 0,
              document: { nodes: addresses.map((node) => ({ node, answers: true, dialect: "v2" })) }
            })
          ),
          Effect.map(json(["size"]), (ended) =>
            assert.deepStrictEqual(ended, {
              code: 0,
              document: { nodes: addresses.map((node) => ({ node, entries: 1 })), total: 3 }
            })
          ),
          Effect.map(ghostdb(["size", owner]), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([code, stderr], [0, ""])
            assert.deepStrictEqual(stdout.trim().split(/\s+/), ["NODE", "ENTRIES", owner, "1"])
          }),
          Effect.map(json(["ring"]), ({ code, document }) => {
            assert.strictEqual(code, 0)
            assert.deepInclude(document, { replicas: 1 })
          }),
          Effect.map(json(["leader"]), (ended) =>
            assert.deepStrictEqual(ended, { code: 1, document: { leader: null } })
          ),
          Effect.map(json(["metrics"]), ({ code, document }) => {
            assert.strictEqual(code, 0)
            assert.hasAllKeys(document, ["snitch", "watchdog"])
            assert.include(JSON.stringify(document), '"PutRequests":1')
          }),
          Effect.map(ghostdb(["metrics"]), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([code, stderr], [0, ""])
            for (const address of addresses) assert.include(stdout, `${address}\n`)
            assert.match(stdout, /Watchdog .*rows.*\n(?:.*\n)* {2}PutRequests +1 /)
            assert.match(stdout, /Snitch .*rows.*\n(?:.*\n)* {2}HeapAlloc +[\d.]+ MiB +[▁▂▃▄▅▆▇█]+\n/)
            assert.notInclude(stdout, "\u001b")
          }),
          Effect.map(
            ghostdb(["flush"]),
            expectEnd(2, "", "ghostdb: flush empties every node: without a terminal to confirm it on, pass --yes\n")
          )
        ],
        both
      )
      assert.deepStrictEqual(yield* Effect.forEach(servers, ({ node }) => node.size), [1, 1, 1])
      assert.deepStrictEqual(yield* json(["flush", "--yes"]), { code: 0, document: { result: "FLUSHED" } })
      assert.deepStrictEqual(yield* Effect.forEach(servers, ({ node }) => node.size), [0, 0, 0])
    })
  )

  live("ring correctly names the owner of a key, and the nodes that take over", () =>
    Effect.gen(function* () {
      const { addresses, ghostdb, json, servers } = yield* cluster()
      const { document } = yield* json(["ring", "AMZN"])
      const { next, owner } = document as { readonly owner: string; readonly next: string }
      assert.includeMembers([...addresses], [owner, next])
      yield* Effect.all(
        [
          Effect.map(
            ghostdb(["ring", "AMZN"]),
            expectEnd(0, `"AMZN" is on ${owner}; if it dies, ${next} takes over\n`, "")
          ),
          Effect.map(ghostdb(["ring"]), ({ code, stdout }) => {
            assert.strictEqual(code, 0)
            const shares = stdout
              .split("\n")
              .slice(1, 1 + addresses.length)
              .map((line) => /^(\S+) +([\d.]+)% {2,}[\d.]+% on \S+ *[█▏▎▍▌▋▊▉]*$/.exec(line))
            assert.deepStrictEqual(
              shares.map((share) => share?.[1]),
              addresses
            )
            assert.closeTo(
              shares.reduce((sum, share) => sum + Number(share?.[2]), 0),
              100,
              0.3
            )
          }),
          ghostdb(["put", "AMZN", "1"])
        ],
        both
      )
      const server = servers.find(({ address }) => address === owner)
      assert.strictEqual(yield* server?.node.size ?? Effect.succeed(0), 1)
      yield* server?.stop ?? Effect.void
      yield* Effect.all(
        [
          Effect.map(ghostdb(["ring", "AMZN", "--live"]), ({ stdout }) =>
            assert.match(stdout, new RegExp(`is on ${next};`))
          ),
          Effect.map(ghostdb(["ping"]), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([code, stderr], [1, `ghostdb: 1 of 3 nodes do not answer: ${owner}\n`])
            assert.match(stdout, new RegExp(`^${owner} +connection refused: nothing listens there$`, "m"))
          }),
          Effect.map(ghostdb(["add", "AMZN", "2"]), expectEnd(0, "STORED\n", "")),
          ...[["size"], ["metrics", "--json"]].map((command) =>
            Effect.map(ghostdb(command), ({ code, stderr, stdout }) => {
              assert.deepStrictEqual([code, stderr], [1, `ghostdb: 1 of 3 nodes do not answer: ${owner}\n`])
              assert.include(stdout, next)
            })
          )
        ],
        both
      )
    })
  )

  live("leader names the leader of a raft cluster", () =>
    Effect.gen(function* () {
      const { addresses, ghostdb } = yield* cluster({ nodes: 1, dialect: "raft" })
      expectEnd(0, `${addresses[0]}\n`, "")(yield* ghostdb(["leader"]))
    })
  )
})

describe("errors are one line", () => {
  live("no server: 3", () =>
    Effect.gen(function* () {
      const address = `127.0.0.1:${yield* freePort}`
      const { ghostdb } = cliFor(fileOf(address))
      const refused = new RegExp(
        `^ghostdb: no GhostDB node served the command: ${address} Refused \\([^\\n]*\\); [^\\n]*\\n$`
      )
      yield* Effect.all(
        [
          ...["get k --json", "size", "bench"].map((command) =>
            Effect.map(ghostdb(command.split(" ")), ({ code, stderr, stdout }) => {
              assert.deepStrictEqual([command, code, stdout], [command, 3, ""])
              assert.match(stderr, refused)
            })
          ),
          Effect.map(ghostdb(["leader", "--json"]), expectEnd(3, "", "ghostdb: none of 1 nodes answers\n")),
          Effect.map(ghostdb(["ping", "--json"]), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([code, stderr], [3, "ghostdb: none of 1 nodes answers\n"])
            assert.deepStrictEqual(JSON.parse(stdout), {
              nodes: [{ node: address, answers: false, reason: "Refused", detail: "ECONNREFUSED" }]
            })
          })
        ],
        both
      )
    })
  )

  live("a cluster that dies under the load: 3, after the result", () =>
    Effect.gen(function* () {
      const { ghostdb } = yield* answering(
        (gets) => HostileServer.hostilities[gets > 20 ? "resets the connection" : "answers as it should"]
      )
      const { code, stderr, stdout } = yield* ghostdb(["bench", ...load(40), "--in-flight", "4", "--mix", "get=1"])
      assert.strictEqual(code, 3)
      assert.match(stdout, /^get .*[1-9]\d*$/m)
      assert.match(stderr, /^ghostdb: [\d,]+ commands failed, the last: no GhostDB node served the command: [^\n]*\n$/)
    })
  )

  live("wrong usage, and a port or file that cannot be used: 2", () =>
    Effect.gen(function* () {
      const bad = fileOf("10.0.0.1\nnot a node\u001b[31m\n")
      const { ghostdb } = cliFor(bad)
      const url = `http://127.0.0.1:${yield* freePort}`
      const other = fileOf("10.0.0.1\n")
      const taken = yield* NodeServer.make()
      const cases: ReadonlyArray<readonly [ReadonlyArray<string>, string | RegExp]> = [
        [
          ["get", "k"],
          `${bad}:2: an invisible character, U+001B, is in it: type the address anew: "not a node\\u001b[31m"`
        ],
        [["get", "k", "--nodes", url], `${url}/: cannot be fetched: ECONNREFUSED`],
        [["get"], "get needs KEY: ghostdb get KEY"],
        [["get", "k", "more"], "get takes KEY, not 2 words"],
        [["put", "k", "1", "--ttl", "soon"], /^--ttl is a lifetime such as .*, not "soon"$/],
        [
          ["serve", "--port", "0", "--file", other],
          `${other} exists already: --force overwrites it, --file chooses another`
        ],
        [["serve", "--nodes", "1", "--port", `${taken.port}`, "--file", join(folder, "none")], /EADDRINUSE/],
        [["top"], "top needs a terminal: elsewhere, use --once or --json"],
        [["get", "--wizard"], "--wizard needs a terminal"]
      ]
      yield* Effect.forEach(
        cases,
        ([args, message]) =>
          Effect.map(ghostdb(args), ({ code, stderr, stdout }) => {
            assert.deepStrictEqual([args, code, stdout], [args, 2, ""])
            assert.match(stderr, /^ghostdb: [^\n\u001b]*\n$/)
            const line = stderr.slice("ghostdb: ".length, -1)
            if (typeof message === "string") assert.strictEqual(line, message)
            else assert.match(line, message)
          }),
        both
      )
      assert.strictEqual(readFileSync(other, "utf8"), "10.0.0.1\n")
    })
  )

  live("logs go to standard error, if requested", () =>
    Effect.gen(function* () {
      const { ghostdb, servers } = yield* cluster({ nodes: 2 })
      yield* Effect.forEach(servers, ({ stop }) => stop)
      const { code, stderr, stdout } = yield* ghostdb(["get", "k", "--log-level", "debug"])
      assert.deepStrictEqual([code, stdout], [3, ""])
      assert.match(stderr, /level=WARN [^\n]*node=/)
      assert.match(stderr, /level=DEBUG [^\n]*cause=/)
      assert.match(stderr, /\nghostdb: no GhostDB node served the command: [^\n]*\n$/)
    })
  )

  live("a reader that closes the pipe early is not an error", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ metricsInterval: "10 millis" })
      // The reader, `true`, ends without reading anything. The command's exit code follows what it has reported.
      const command = '{ "$0" "$1" metrics --json; echo "exit $?" >&2; } | true'
      const shell = yield* start("sh", ["-c", command, process.execPath, main], { env: { GHOSTDB_NODES: file } })
      assert.match((yield* shell.ended).stderr, /^exit (141|0)\n$/)
    })
  )
})

describe.concurrent("as a process", () => {
  it.live.skipIf(!isLinux)("output that cannot be written, as on a full disk, is reported as an error", () =>
    Effect.gen(function* () {
      const shell = yield* start("sh", ["-c", '"$0" "$1" --help > /dev/full', process.execPath, main])
      expectEnd(74, "", "ghostdb: the output cannot be written: ENOSPC\n")(yield* shell.ended)
    })
  )

  live("uses the exit code, both outputs, standard input and the environment", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 1 })
      const put = yield* start(process.execPath, [main, "put", "k"], { input: "[1]", env: { GHOSTDB_NODES: file } })
      expectEnd(0, "STORED\n", "")(yield* put.ended)
      const get = yield* start(process.execPath, [main, "get", "no", "--nodes", file])
      expectEnd(1, "", 'ghostdb: no value for "no"\n')(yield* get.ended)
    })
  )
})

describe.concurrent("bench", () => {
  live("at a rate, the percentiles show a server that stops for a while", () =>
    Effect.gen(function* () {
      const answer = HostileServer.hostilities["answers as it should"]
      const { ghostdb } = yield* answering((gets) => (exchange) => Effect.delay(answer(exchange), gets === 1 ? 400 : 0))
      const options = ["--rate", "200", "--in-flight", "1", "--mix", "get=1", "--json"]
      const { latencyMillis } = JSON.parse((yield* ghostdb(["bench", ...load(20), ...options])).stdout)
      // Only the first was slow, but all were due within 100 ms, and waited for it.
      assert.isAbove(latencyMillis.p50, 300)
    })
  )

  live("reports its results so far at Ctrl-C", () =>
    Effect.gen(function* () {
      const { file, servers } = yield* cluster({ nodes: 1 })
      const args = [main, "bench", ...load(1e9), "--rate", "500", "--in-flight", "4", "--json", "--nodes", file]
      const bench = yield* start(process.execPath, args)
      yield* Effect.repeat(servers[0]!.node.commandCounts, {
        // Four may be unanswered.
        until: ({ get }) => get > 104,
        schedule: Schedule.spaced("20 millis")
      })
      bench.child.kill("SIGINT")
      const { code, stdout } = yield* bench.ended
      assert.strictEqual(code, 130)
      const { endedBy, operations } = JSON.parse(stdout)
      assert.strictEqual(endedBy, "SIGINT")
      assert.isAbove(operations, 100)
      assert.strictEqual(yield* servers[0]!.node.size, 0)
    })
  )
})

describe.concurrent("help", () => {
  live("of the program and of each command has examples and exit codes", () =>
    Effect.gen(function* () {
      const { ghostdb } = cliFor("unused")
      const [program, nothing, put, version] = yield* Effect.all(
        [["--help"], [], ["put", "--help"], ["--version"]].map((args) => ghostdb(args)),
        both
      )
      assert.strictEqual(program?.code, 0)
      assert.deepStrictEqual([nothing?.code, nothing?.stdout], [2, program?.stdout])
      for (const part of ["Examples\n  ghostdb serve", "Exit codes\n  0 ", "\n  bench ", "GHOSTDB_NODES", "NO_COLOR"]) {
        assert.include(program?.stdout, part)
      }
      assert.strictEqual(put?.code, 0)
      for (const part of ["put KEY [VALUE] [options]", "--ttl TIME  ", "Exit codes\n", "Examples\n  ghostdb put"]) {
        assert.include(put?.stdout, part)
      }
      assert.match(version?.stdout ?? "", /^\d+\.\d+\.\d+\n$/)
    })
  )

  it.live.skipIf(!hasBash)("completions in bash offer the commands, their options, and the options' words", () =>
    Effect.gen(function* () {
      const script = fileOf((yield* cliFor("unused").ghostdb(["--completions", "bash"])).stdout)
      const offers = {
        exp: "expire",
        "put --str": "--string",
        "get --no": "--nodes",
        "get --log-level w": "warning",
        "serve --dialect v": "v1 v2"
      }
      for (const [typed, offered] of Object.entries(offers)) {
        const line = `ghostdb ${typed}`
        const complete = [
          `source "$0"; COMP_LINE="${line}"; COMP_WORDS=(${line})`,
          `COMP_POINT=${line.length}; COMP_CWORD=${typed.split(" ").length}`,
          `$(complete -p ghostdb | sed -E "s/.*-F ([^ ]+).*/\\1/") ghostdb ${typed.split(" ").at(-1)}`,
          `echo "\${COMPREPLY[@]}"`
        ]
        const bash = yield* start("bash", ["-c", complete.join("\n"), script])
        assert.deepStrictEqual(yield* bash.ended, { code: 0, stdout: `${offered}\n`, stderr: "" })
      }
    })
  )

  live("each shell has its completions, and sh has those of bash", () =>
    Effect.gen(function* () {
      const scripts = ["sh", "bash", "fish", "zsh"].map((shell) => cliFor("unused").ghostdb(["--completions", shell]))
      const [sh, bash, fish, zsh] = yield* Effect.all(scripts)
      assert.deepStrictEqual(sh, bash)
      assert.include(fish?.stdout, "complete -c ghostdb")
      assert.match(zsh?.stdout ?? "", /^#compdef ghostdb/)
    })
  )
})

describe.concurrent("serve", () => {
  live("replaces one that was killed, unless its nodes file was edited", () =>
    Effect.gen(function* () {
      const file = join(folder, "killed.conf")
      const args = [main, "serve", "--nodes", "1", "--port", "0", "--file", file]
      const killed = yield* start(process.execPath, args)
      yield* until("the node is there", () => killed.stdout().endsWith("\n"))
      killed.child.kill("SIGKILL")
      yield* killed.ended
      const left = readFileSync(file, "utf8")
      writeFileSync(file, `${left}# mine\n`)
      assert.strictEqual((yield* cliFor("unused").ghostdb(args.slice(1))).code, 2)
      assert.strictEqual(readFileSync(file, "utf8"), `${left}# mine\n`)
      writeFileSync(file, left)
      const next = yield* start(process.execPath, args)
      yield* until("the next node is there", () => next.stdout().endsWith("\n"))
      next.child.kill("SIGTERM")
      assert.strictEqual((yield* next.ended).code, 0)
      assert.throws(() => readFileSync(file), /ENOENT/)
    })
  )

  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    live(`serves until ${signal}, and leaves nothing behind`, () =>
      Effect.gen(function* () {
        const file = join(folder, `${signal}.conf`)
        const serving = yield* start(
          process.execPath,
          [main, "serve", "--nodes", "2", "--port", "0", "--dialect", "v1", "--file", file, "--json"],
          { input: "open" }
        )
        yield* until("the nodes are there", () => serving.stdout().endsWith("\n"))
        const { nodes, ...rest } = JSON.parse(serving.stdout()) as { readonly nodes: ReadonlyArray<string> }
        assert.deepStrictEqual(rest as unknown, { file, dialect: "v1" })
        assert.strictEqual(nodes.length, 2)
        assert.deepStrictEqual(readFileSync(file, "utf8").split("\n").slice(1), [...nodes, ""])
        if (signal === "SIGTERM") {
          const { ghostdb } = cliFor("unused")
          const { code, stdout } = yield* ghostdb(["size", "--nodes", file])
          assert.strictEqual(code, 0)
          assert.match(stdout, new RegExp(`${nodes[0]} +-\n`))
          // A v1 server does not report it.
          assert.match(stdout, /^total +-$/m)
        }
        expectEnd(
          2,
          "",
          `ghostdb: ${file} exists already: --force overwrites it, --file chooses another\n`
        )(yield* cliFor("unused").ghostdb(["serve", "--port", "0", "--file", file]))
        serving.child.kill(signal)
        assert.strictEqual((yield* serving.ended).code, 0)
        assert.throws(() => readFileSync(file), /ENOENT/)
      })
    )
  }
})

const alternate = "\u001b[?1049h"
const normal = "\u001b[?1049l"

describe.skipIf(!hasTerminal).concurrent("on a terminal", () => {
  /** The last complete frame of the view. */
  const frame = (running: Running) => {
    const frames = running.stdout().split("\u001b[H")
    return plain(frames.at(-2) ?? "").split("\n")
  }
  const frames = (running: Running) => running.stdout().split("\u001b[H").length

  live("top follows the terminal's size and the nodes' health, and restores the terminal when q is pressed", () =>
    Effect.gen(function* () {
      const { addresses, file, servers } = yield* cluster({ metricsInterval: "1 second" })
      const top = yield* onTerminal(process.execPath, [main, "top", "--interval", "100ms", "--timeout", "1m"], {
        env: { GHOSTDB_NODES: file }
      })
      const text = () => frame(top).join("\n")
      yield* until("all nodes are live", () => /^3 of 3 live /m.test(text()))
      assert.match(frame(top)[0] ?? "", /^ghostdb top/)
      for (const address of addresses) assert.match(text(), new RegExp(`^${address} +(live|slow) v2 `, "m"))

      yield* servers[0]?.stop ?? Effect.void
      yield* until("the dead node is seen", () => /dead (\d+m )?\d+s +connection refused/.test(frame(top).join("\n")))

      const press = (keys: string) => top.child.stdin?.write(keys)
      press("\r")
      yield* until("the node is shown", () => /why +connection refused/.test(text()))
      press("e")
      yield* until("the events are shown", () => text().includes(`dead  ${addresses[0]}`))
      press("e/")
      press(`:${addresses[1]?.split(":")[1]}\r`)
      yield* until(
        "one node is left",
        () => !text().includes(addresses[0] ?? "") && text().includes(addresses[1] ?? "")
      )
      press("\u001b")
      yield* until("all nodes are back", () => text().includes(addresses[0] ?? ""))

      const [tty = ""] = top.stdout().split("\r\n")
      const stty = yield* start("stty", ["-F", tty, "rows", "5", "cols", "30"])
      assert.deepStrictEqual(yield* stty.ended, { code: 0, stdout: "", stderr: "" })
      yield* until("the view is smaller", () => frame(top).length <= 5 && frame(top).every((line) => line.length <= 30))

      top.child.stdin?.write("q")
      const ended = session(yield* top.ended)
      assert.strictEqual(ended.exit, 0)
      assert.isTrue(ended.text.startsWith(alternate))
      assert.isTrue(ended.text.endsWith(`\u001b[?25h${normal}`))
    })
  )

  live("top restores the terminal at SIGTERM", () =>
    Effect.gen(function* () {
      const { file } = yield* cluster({ nodes: 1 })
      const pid = join(folder, "top.pid")
      const shell = `echo $$ > '${pid}'; exec '${process.execPath}' '${main}' top`
      const top = yield* onTerminal("sh", ["-c", shell], { env: { GHOSTDB_NODES: file, NO_COLOR: "1" } })
      yield* until("a frame", () => frames(top) > 2)
      process.kill(Number(readFileSync(pid, "utf8")), "SIGTERM")
      const { exit, text } = session(yield* top.ended)
      assert.strictEqual(exit, 143)
      assert.isTrue(text.endsWith(`\u001b[?25h${normal}`))
      assert.notMatch(text, /\u001b\[\d+m/)
    })
  )

  it.live.each(["", "1"])("the wizard asks for a command's options, and runs it, with NO_COLOR=%s", (NO_COLOR) =>
    Effect.gen(function* () {
      const env = { GHOSTDB_NODES: `127.0.0.1:${yield* freePort}`, NO_COLOR }
      const wizard = yield* onTerminal(process.execPath, [main, "leader", "--wizard"], { env })
      yield* until("the first question", () => wizard.stdout().includes("--json"))
      wizard.child.stdin?.write("t")
      const enter = Effect.sync(() => wizard.child.stdin?.write("\r"))
      yield* Effect.forkScoped(Effect.repeat(enter, Schedule.spaced("20 millis")))
      const { stdout } = yield* wizard.ended
      assert.include(plain(stdout), "ghostdb leader --json true")
      assert.match(plain(stdout), /ghostdb: none of 1 nodes answers\n[\s\S]*exit 3\n/)
      assert.strictEqual(/\u001b\[[\d;]+m/.test(stdout), NO_COLOR === "")
    })
  )

  live("flush asks first, and accepts a no", () =>
    Effect.gen(function* () {
      const { file, servers } = yield* cluster({ nodes: 1 })
      const [server] = servers
      yield* server?.node.handle("put", '{"Gobj":{"Key":"k","Value":1,"TTL":-1}}') ?? Effect.void
      const answer = (key: string) =>
        Effect.gen(function* () {
          const flush = yield* onTerminal(process.execPath, [main, "flush", "--timeout", "1m"], {
            env: { GHOSTDB_NODES: file }
          })
          yield* until("the question", () => flush.stdout().includes("for all its clients?"))
          flush.child.stdin?.write(key)
          return session(yield* flush.ended)
        })
      const refused = yield* answer("n")
      assert.strictEqual(refused.exit, 1)
      assert.include(refused.text, "ghostdb: nothing was flushed")
      assert.strictEqual((yield* answer("\u0003")).exit, 130)
      assert.strictEqual(yield* server?.node.size ?? Effect.succeed(0), 1)
      const agreed = yield* answer("y")
      assert.strictEqual(agreed.exit, 0)
      assert.include(agreed.text, "FLUSHED")
      assert.strictEqual(yield* server?.node.size ?? Effect.succeed(1), 0)
    })
  )

  live("bench shows its progress, then rates and latencies; without a terminal, only the latter", () =>
    Effect.gen(function* () {
      const { file, json, servers } = yield* cluster()
      // The last commands are due after the second picture of the progress, and the first ones fill a block of it.
      const options = [...load(240), "--rate", "600", "--in-flight", "8", "--mix", "get=2,put=1,delete=1"]
      const bench = yield* onTerminal(process.execPath, [main, "bench", ...options], { env: { GHOSTDB_NODES: file } })
      const { exit, text } = session(yield* bench.ended)
      assert.strictEqual(exit, 0)
      assert.match(plain(text), /█+[▏▎▍▌▋▊▉]? +[\d,.]+ ops\/s {2}\d+\.\d s/)
      assert.match(
        plain(text),
        /COMMAND +COUNT +OPS\/S +P50 +P90 +P99 +P999 +MAX +ERRORS\nget +[\d,]+ +[\d,.]+ +[\d.]+( [µm])?s/
      )
      assert.match(
        plain(text),
        /\d+\.\d s, 8 in flight on 1 connection a node, 600 commands a second wanted, values of 100 bytes, 10 keys \(uniform\), [\d.]+% of gets hit\n/
      )

      const { code, document } = yield* json(["bench", ...options])
      assert.strictEqual(code, 0)
      const { byOperation, latencyMillis, operations, opsPerSecond } = document as {
        readonly operations: number
        readonly opsPerSecond: number
        readonly latencyMillis: { readonly p50: number; readonly p99: number; readonly p999: number }
        readonly byOperation: object
      }
      assert.strictEqual(operations, 240)
      assert.isAbove(opsPerSecond, 0)
      assert.isTrue(0 < latencyMillis.p50 && latencyMillis.p50 <= latencyMillis.p99)
      assert.isAtMost(latencyMillis.p99, latencyMillis.p999)
      assert.hasAllKeys(byOperation, ["get", "put", "delete"])
      const left = yield* Effect.forEach(servers, ({ node }) => node.size)
      assert.deepStrictEqual(left, [0, 0, 0])
    })
  )
})
