/** Follows README's first steps in an empty folder. The commands, the program and their output are README's own text. */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { delimiter, dirname, join } from "node:path"
import process from "node:process"
import { importingRoot } from "../../../src/build/imports.js"
import { programsOf } from "../../docs/programs.js"
import { type Edition, editions } from "./editions.js"
import * as support from "./support.js"
import * as tools from "./tools.js"

const readme = readFileSync(join(support.root, "README.md"), "utf8")

/** The first group of a pattern in README. */
const fromReadme = (pattern: RegExp): string => {
  const text = pattern.exec(readme)?.[1]
  ok(text !== undefined, `README lacks ${pattern}`)
  return text
}

/** The commands of README's sessions, each with what it prints. */
const session = [...readme.matchAll(/^\$ (.*)\n((?:[^$`].*\n)*)/gm)]

/** The programs of README's first steps, each with the name of its file. The later sections need other packages. */
const files = programsOf(fromReadme(/^(.*?)^## With PostgreSQL$/ms)).map(({ blocks }, at) => ({
  file: [...readme.matchAll(/write `(\S+\.mts)`/g)][at]?.[1] ?? "",
  code: blocks.join("\n")
}))

/** npm puts the project's own tools on the `PATH` of its scripts, and a newcomer has none of them. */
const systemPath = (process.env.PATH ?? "").split(delimiter).filter((folder) => !folder.includes("node_modules"))

const inEmptyFolder = async (use: (folder: string) => Promise<void>) => {
  const folder = support.temporary("newcomer")
  try {
    await use(folder)
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** Runs README's `ghostdb serve` during `use`, and ends it as Ctrl-C does: by a signal to its group of processes. */
const serving = async (cwd: string, env: Readonly<Record<string, string>>, use: () => Promise<void>) => {
  const server = spawn("sh", ["-c", fromReadme(/^(npx ghostdb serve.*)$/m)], {
    cwd,
    env: { ...support.environment, ...env },
    detached: true,
    stdio: ["ignore", "ignore", "pipe"]
  })
  // The pipe closes when the last process of the group has ended.
  const closed = once(server, "close")
  await new Promise<void>((resolve, reject) => {
    let printed = ""
    server.stderr.on("data", (text) => {
      printed += text
      if (printed.includes("Ctrl-C ends them")) resolve()
    })
    closed.then(() => reject(new Error(`ghostdb serve has ended:\n${printed}`)), reject)
  })
  try {
    await use()
  } finally {
    process.kill(-server.pid!, "SIGINT")
    await closed
  }
  ok(!existsSync(join(cwd, "gdb.conf")), "ghostdb serve has left its nodes file")
}

/** Installs the package by a command into a project with one edition's Effect, and goes on as README says. */
const follow = (edition: Edition, install: string, programs: ReadonlyArray<string> = []) =>
  inEmptyFolder(async (folder) => {
    const started = performance.now()
    // If the package lacked its command, npx would otherwise fetch a stranger's package of that name.
    const env = { PATH: [...programs.map(dirname), ...systemPath].join(delimiter), npm_config_yes: "false" }
    const shell = (command: string) => support.succeed("sh", ["-c", command], folder, env)
    deepStrictEqual(await shell("npm prefix"), `${folder}\n`, "npm would install into a project above the empty folder")
    const [manager, add] = install.split(" ")
    await shell(`${manager} ${add} effect@${edition}`)
    const effect = support.versionOf(folder, "effect")
    await shell(install)
    deepStrictEqual(support.versionOf(folder, "effect"), effect, "the command has changed the project's Effect")
    // A newcomer gets tsx by agreeing to a question of npx.
    symlinkSync(join(support.root, "node_modules", ".bin", "tsx"), join(folder, "node_modules", ".bin", "tsx"))
    for (const { code, file } of files) writeFileSync(join(folder, file), edition === 3 ? importingRoot(code) : code)
    await support.compile(folder, ["--noEmit", ...files.map(({ file }) => file)])
    ok(session.some(([, , output = ""]) => support.firstOutput.test(output)))
    await serving(folder, env, async () => {
      for (const [, command = "", output = ""] of session) deepStrictEqual(await shell(command), output, command)
    })
    const seconds = ((performance.now() - started) / 1000).toFixed(0)
    const node = (await shell("node --version")).trim()
    console.log(`README's first steps on Node.js ${node} beside Effect ${effect}, by ${install}: ok (${seconds} s)`)
  })

/** Bun installs the sources without building them, and ends with 0. Both editions and the command name the remedy. */
const unbuilt = (url: string) =>
  inEmptyFolder(async (folder) => {
    const bun = await tools.bun()
    await support.succeed(bun, ["add", "effect@4", url], folder)
    for (const runtime of [bun, process.execPath]) {
      for (const edition of editions) {
        writeFileSync(join(folder, "first.mjs"), support.firstProgramInJavaScript(edition))
        const { stderr } = await support.run(runtime, ["first.mjs"], folder)
        match(stderr, /package-is-not-built\/install-its-git-branch-named-built/)
      }
    }
    const { stderr } = await support.run(join(folder, "node_modules", ".bin", "ghostdb"), ["serve"], folder)
    match(stderr, /is not built.*#built/)
    console.log("the package says that it is not built: ok")
  })

/** Follows README with the packed package, beside each Effect. */
export const fromTarball = async (tarball: string): Promise<void> => {
  for (const edition of editions) await follow(edition, `npm install ${JSON.stringify(tarball)}`)
}

/** Follows README with a repository that has the last commit, and the packed package in its branch `built`. */
export const fromGit = (tarball: string): Promise<void> =>
  inEmptyFolder(async (clone) => {
    await support.succeed("git", ["clone", "--quiet", support.root, "."], clone)
    await support.succeed("bash", [join(support.root, ".github", "push-built.sh"), tarball, clone], clone)
    const url = `git+file://${clone}`
    const command = (pattern: RegExp) => fromReadme(pattern).replace("git+URL", url)
    const npm = command(/^(npm install .*git\+URL)$/m)
    const [pnpm, bun] = [command(/`(pnpm add git\+URL\S*)`/), command(/`(bun add git\+URL\S*)`/)]
    // npm 12 refuses git URLs and the scripts of dependencies by default. It needs a newer Node.js than this package.
    await follow(4, npm, [await tools.node("24"), await tools.npm12()])
    await follow(3, pnpm, [await tools.pnpm()])
    await follow(4, bun, [await tools.bun()])
    await unbuilt(url)
    await follow(3, npm)
    await follow(4, pnpm, [await tools.pnpm()])
    await follow(3, bun, [await tools.bun()])
    for (const edition of editions) await follow(edition, `${npm}#built`)
  })
