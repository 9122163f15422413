/**
 * Copies the examples from the packed package into an empty folder, and starts them, by the commands of
 * examples/README.md; `npm run lab -- examples`. It needs `npm run build:tarball`. `--quick` starts only the web
 * service. A full run needs `redis-server`, and also compiles and runs the other programs and the service's tests.
 */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { readdirSync, readFileSync, rmSync } from "node:fs"
import { delimiter, join } from "node:path"
import process from "node:process"
import { Effect } from "effect"
import { freePort, start, urlOf } from "../../redis/servers.ts"
import * as examples from "../../support/examples.ts"
import * as job from "./job.ts"
import * as support from "./support.ts"

const page = readFileSync(join(support.root, "examples", "README.md"), "utf8")

/** The commands of the page's first block. The last one starts the web service. */
const commands = /^```sh\n(.*?)\n```/ms.exec(page)?.[1]?.split("\n") ?? []
ok(commands.length > 0, "examples/README.md has no commands")

/** npm puts the project's own tools on the `PATH` of its scripts, and a newcomer has none of them. */
const systemPath = (process.env.PATH ?? "").split(delimiter).filter((folder) => !folder.includes("node_modules"))

/** The variables that {@link examples.environment} lacks are unset, and npx fetches no program that is missing. */
const env = {
  ...Object.fromEntries(Object.keys(process.env).map((name) => [name, examples.environment[name]])),
  PATH: systemPath.join(delimiter),
  npm_config_yes: "false",
  npm_config_audit: "false",
  NO_COLOR: "1"
}

/** Starts the web service on a port that the system assigns, changes a price, and ends it as Ctrl-C does. */
const tryService = async (command: string, cwd: string) => {
  const server = job.start(command, cwd, { ...support.environment, ...env, PORT: "0" })
  server.stderr.pipe(process.stderr)
  const url = await new Promise<string>((resolve, reject) => {
    let printed = ""
    server.stdout.on("data", (text) => {
      printed += text
      const [, url] = /try: curl (http:\/\/127\.0\.0\.1:\d+)\/products/.exec(printed) ?? []
      if (url !== undefined) resolve(url)
    })
    server.closed.then(() => reject(new Error(`the web service has ended:\n${printed}`)), reject)
  })
  try {
    const total = async () => (await fetch(`${url}/total?id=1&id=2`)).json()
    deepStrictEqual(await total(), 16)
    const body = JSON.stringify([{ id: 2, price: 8 }])
    const reply = await fetch(`${url}/prices`, { method: "PUT", headers: { "content-type": "application/json" }, body })
    deepStrictEqual([reply.status, await total()], [204, 17])
  } finally {
    await server.interrupt()
  }
}

const shellIn =
  (folder: string) =>
  (command: string, more: NodeJS.ProcessEnv = {}) =>
    support.succeed("sh", ["-c", command], folder, { ...env, ...more })

/** Installs Effect and the package, and runs the page's commands. */
const followPage = async (folder: string) => {
  const shell = shellIn(folder)
  deepStrictEqual(await shell("npm prefix"), `${folder}\n`, "npm would install into a project above the empty folder")
  await shell(`npm install effect ${JSON.stringify(support.tarball)}`)
  for (const command of commands.slice(0, -1)) await shell(command)
  await tryService(commands.at(-1) ?? "", folder)
}

const tryPrograms = async (folder: string, redis: string) => {
  for (const [name, lines] of Object.entries(examples.printed)) {
    const output = await shellIn(folder)(`node examples/${name}.ts`, { REDIS_URL: redis })
    for (const line of lines) ok(output.includes(line), `${name}.ts has not printed "${line}":\n${output}`)
  }
}

/** Installs the test runner that the page names, runs the service's tests, and compiles all files. */
const tryTestsAndTypes = async (folder: string) => {
  const shell = shellIn(folder)
  const [, ...runners] = /They need `(\S+)` and `(\S+)`/.exec(page) ?? []
  ok(runners.length > 0, "examples/README.md names no test runner")
  await shell(`npm install ${runners.join(" ")}`)
  match(await shell("npx vitest run examples"), /Test Files +1 passed/)
  const files = readdirSync(join(folder, "examples"), { recursive: true, encoding: "utf8" })
  const programs = files.filter((file) => file.endsWith(".ts")).map((file) => join("examples", file))
  await support.typeCheck(folder, programs)
}

const isQuick = process.argv.includes("--quick")

const main = Effect.gen(function* () {
  const started = performance.now()
  const folder = support.temporary("examples")
  yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
  yield* Effect.promise(() => followPage(folder))
  if (!isQuick) {
    const redis = urlOf(yield* Effect.flatMap(freePort, start))
    yield* Effect.promise(() => tryPrograms(folder, redis))
    yield* Effect.promise(() => tryTestsAndTypes(folder))
  }
  const where = `on Node.js ${process.version} beside Effect ${support.versionOf(folder, "effect")}`
  const seconds = ((performance.now() - started) / 1000).toFixed(0)
  console.log(`${isQuick ? "the web service" : "the examples"} ${where}: ok (${seconds} s)`)
}).pipe(Effect.scoped)

await Effect.runPromise(main)
