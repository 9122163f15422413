/** Follows README's first steps in an empty folder. The commands, the program and their output are README's own text. */
import { deepStrictEqual, ok } from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { delimiter, join } from "node:path"
import process from "node:process"
import * as support from "./support.js"

const readme = readFileSync(join(support.root, "README.md"), "utf8")

/** The first group of a pattern in README. */
const fromReadme = (pattern: RegExp): string => {
  const text = pattern.exec(readme)?.[1]
  ok(text !== undefined, `README lacks ${pattern}`)
  return text
}

/** The commands of README's first session, each with what it prints. */
const session = [...fromReadme(/^```console\n(.*?)^```$/ms).matchAll(/^\$ (.*)\n((?:[^$].*\n)+)/gm)]

/** README's command that installs the package, with a real source in place of its placeholder. */
const installFrom = (source: string) => fromReadme(/^(npm install .*git\+URL.*)$/m).replace("git+URL", `'${source}'`)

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

/** Installs the package by a command, and goes on as README says. Programs in the folders `tools` are found first. */
const follow = (install: string, tools: ReadonlyArray<string> = []) =>
  inEmptyFolder(async (folder) => {
    // If the package lacked its command, npx would otherwise fetch a stranger's package of that name.
    const env = { PATH: [...tools, ...systemPath].join(delimiter), npm_config_yes: "false" }
    const shell = (command: string) => support.succeed("sh", ["-c", command], folder, env)
    deepStrictEqual(await shell("npm prefix"), `${folder}\n`, "npm would install into a project above the empty folder")
    await shell(install)
    ok(existsSync(join(folder, "node_modules", "effect-ghostdb", "dist", "index.d.ts")))
    // A newcomer gets tsx by agreeing to a question of npx.
    await shell("npm install tsx")
    writeFileSync(join(folder, fromReadme(/write `(\S+)` beside that file/)), support.firstProgram())
    ok(session.some(([, , output = ""]) => support.firstOutput.test(output)))
    await serving(folder, env, async () => {
      for (const [, command = "", output = ""] of session) {
        deepStrictEqual(await shell(command), output, command)
      }
    })
  })

/** The packed package stands in for the published one. */
export const fromPackage = (tarball: string): Promise<void> => follow(installFrom(tarball))

/** Installs the last commit from its git URL, so that npm has to build it. */
export const fromGit = (tools: ReadonlyArray<string> = []): Promise<void> =>
  inEmptyFolder(async (clone) => {
    await support.succeed("git", ["clone", "--quiet", support.root, "."], clone)
    await follow(installFrom(`git+file://${clone}`), tools)
  })

/** npm 12 refuses git URLs and the scripts of dependencies by default. It needs a newer Node.js than this package. */
export const fromGitWithNpm12 = (): Promise<void> =>
  inEmptyFolder(async (folder) => {
    const node = `node-${process.platform}-${process.arch}`
    const options = [...support.quiet, "--ignore-scripts", "--prefix", folder]
    await support.succeed("npm", ["install", ...options, "npm@12", `${node}@24`], folder)
    await fromGit([join(folder, "node_modules", node, "bin"), join(folder, "node_modules", ".bin")])
  })
