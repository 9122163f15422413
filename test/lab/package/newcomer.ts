/** Follows README's first steps in an empty folder. The commands, the program and their output are README's own text. */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { copyFileSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { basename, delimiter, dirname, join } from "node:path"
import process from "node:process"
import { needsDatabase, programsOf } from "../../docs/programs.ts"
import * as job from "./job.ts"
import * as support from "./support.ts"
import * as tools from "./tools.ts"

const readme = readFileSync(join(support.root, "README.md"), "utf8")

/** README sends the users of other package managers to this page. */
const installing = readFileSync(join(support.root, "examples/guide/install.md"), "utf8")

/** The first group of a pattern in a page. */
const quoted = (page: string, pattern: RegExp): string => {
  const text = pattern.exec(page)?.[1]
  ok(text !== undefined, `the manual lacks ${pattern}`)
  return text
}

/** The commands of README's sessions, each with what it prints. */
const session = [...readme.matchAll(/^\$ (.*)\n((?:[^$`].*\n)*)/gm)]

/** The programs of README's first steps, each with the name of its file. Those for PostgreSQL need a server. */
const files = programsOf(readme)
  .filter(({ blocks }) => !needsDatabase(blocks.join("\n")))
  .map(({ blocks }, at) => ({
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
  const server = job.start(quoted(readme, /^(npx ghostdb serve.*)$/m), cwd, { ...support.environment, ...env })
  server.stdout.resume()
  await new Promise<void>((resolve, reject) => {
    let printed = ""
    server.stderr.on("data", (text) => {
      printed += text
      if (printed.includes("Ctrl-C ends them")) resolve()
    })
    server.closed.then(() => reject(new Error(`ghostdb serve has ended:\n${printed}`)), reject)
  })
  try {
    await use()
  } finally {
    await server.interrupt()
  }
  ok(!existsSync(join(cwd, "gdb.conf")), "ghostdb serve has left its nodes file")
}

/** A newcomer's variables, with these programs first on the `PATH`. */
const environmentWith = (programs: ReadonlyArray<string>) => ({
  PATH: [...programs.map(dirname), ...systemPath].join(delimiter),
  // If the package lacked its command, npx would otherwise fetch a stranger's package of that name.
  npm_config_yes: "false"
})

/**
 * Installs Effect, then the package by a command, and goes on as README says. `packed` is a file that the command
 * expects in the project.
 */
const follow = (install: string, programs: ReadonlyArray<string> = [], packed?: string) =>
  inEmptyFolder(async (folder) => {
    const started = performance.now()
    const env = environmentWith(programs)
    const shell = (command: string) => support.succeed("sh", ["-c", command], folder, env)
    deepStrictEqual(await shell("npm prefix"), `${folder}\n`, "npm would install into a project above the empty folder")
    const [manager, add] = install.split(" ")
    await shell(`${manager} ${add} effect`)
    const effect = support.versionOf(folder, "effect")
    if (packed !== undefined) copyFileSync(packed, join(folder, basename(packed)))
    await shell(install)
    deepStrictEqual(support.versionOf(folder, "effect"), effect, "the command has changed the project's Effect")
    for (const { code, file } of files) writeFileSync(join(folder, file), code)
    await support.typeCheck(
      folder,
      files.map(({ file }) => file)
    )
    ok(session.some(([, , output = ""]) => support.firstOutput.test(output)))
    await serving(folder, env, async () => {
      for (const [, command = "", output = ""] of session) deepStrictEqual(await shell(command), output, command)
    })
    const seconds = ((performance.now() - started) / 1000).toFixed(0)
    const node = (await shell("node --version")).trim()
    const versions = `Node.js ${node}, ${manager} ${(await shell(`${manager} --version`)).trim()} and Effect ${effect}`
    console.log(`README's first steps with ${versions}, by ${install}: ok (${seconds} s)`)
  })

/** Bun installs the sources without building them, and ends with 0. The command names the remedy. */
const unbuilt = (url: string) =>
  inEmptyFolder(async (folder) => {
    const bun = await tools.bun()
    await support.succeed(bun, ["add", "effect", url], folder)
    const { stderr } = await support.run(join(folder, "node_modules", ".bin", "ghostdb"), ["serve"], folder)
    match(stderr, /is not built.*npm pack/)
    console.log("the command says that the package is not built: ok")
  })

/** The commands by which other package managers install the packed file. */
const adding = { pnpm: quoted(installing, /`(pnpm add \S+)`/), bun: quoted(installing, /`(bun add \S+)`/) }

/** Follows README with the packed package. */
export const fromTarball = async (tarball: string): Promise<void> => {
  const { name, version } = JSON.parse(readFileSync(join(support.root, "package.json"), "utf8"))
  for (const command of Object.values(adding))
    ok(command.endsWith(` ./${name}-${version}.tgz`), `the guide has ${command}`)
  await follow(`npm install ${JSON.stringify(tarball)}`)
}

/** Follows README with a repository whose only branch is `main`, at the last commit. */
export const fromGit = (): Promise<void> =>
  inEmptyFolder(async (repository) => {
    await support.succeed("git", ["init", "--quiet", "--bare", "--initial-branch", "main"], repository)
    await support.succeed(
      "git",
      ["fetch", "--quiet", "--no-tags", "--update-shallow", support.root, "HEAD:main"],
      repository
    )
    const url = `git+file://${repository}`
    const install = quoted(readme, /^(npm install .*git\+URL)$/m).replace("git+URL", url)
    const pack = quoted(installing, /`(npm pack .*?git\+URL)`/).replace("git+URL", url)
    // npm 12 refuses git URLs and the scripts of dependencies by default.
    const latestNpm = [await tools.npm()]
    // Packing takes a whole build, so all projects get the same file.
    await inEmptyFolder(async (folder) => {
      await support.succeed("sh", ["-c", pack], folder, environmentWith(latestNpm))
      const [file = ""] = readdirSync(folder)
      await follow(adding.pnpm, [await tools.pnpm()], join(folder, file))
      await follow(adding.bun, [await tools.bun()], join(folder, file))
    })
    await unbuilt(url)
    await follow(install, latestNpm)
    await follow(install)
  })
