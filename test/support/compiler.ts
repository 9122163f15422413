/**
 * Runs the TypeScript compiler on modules that exist only in a test. It is the native compiler, in its own process: it takes a
 * quarter of the time, and does not block this process.
 */
import { execFile } from "node:child_process"
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join, relative } from "node:path"
import { fileURLToPath } from "node:url"

/** The project's folder, with a slash at its end. */
export const root = fileURLToPath(new URL("../..", import.meta.url))

const compiler = join(root, "node_modules", "@typescript", "native", "bin", "tsc")

export interface Problem {
  readonly line: number
  /** Includes the lines that the compiler adds below the message. */
  readonly message: string
}

export interface Compiled {
  /** The problems of each file, by its path in the project, or by its name if it is one of the given modules. */
  readonly problems: ReadonlyMap<string, ReadonlyArray<Problem>>
  /** The declarations of the given modules and of all project files that they import, by the same names. */
  readonly declarations: ReadonlyMap<string, string>
}

/** Compiles the given modules, by name, and files of the project, with the project's options and `options`. */
export const compile = async (
  modules: ReadonlyMap<string, string>,
  { files = [], options = {} }: { readonly files?: ReadonlyArray<string>; readonly options?: object } = {}
): Promise<Compiled> => {
  // Within the project, so that the modules find its packages.
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "modules-"))
  const nameOf = (path: string) => path.replace(`${relative(root, folder)}/`, "")
  try {
    for (const [name, text] of modules) writeFileSync(join(folder, name), text)
    const config = {
      extends: join(root, "tsconfig.json"),
      compilerOptions: { stripInternal: true, ...options, rootDir: root, outDir: join(folder, "out") },
      files: [...modules.keys(), ...files.map((file) => join(root, file))],
      include: []
    }
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config))
    const args = [compiler, "--project", join(folder, "tsconfig.json"), "--pretty", "false", "--singleThreaded"]
    const output = await new Promise<string>((resolve, reject) => {
      // No garbage collection: the process ends before it needs one.
      const env = { ...process.env, GOGC: "off" }
      execFile(process.execPath, args, { cwd: root, env, maxBuffer: 1e8 }, (error, stdout, stderr) => {
        // The exit code says only that there are errors.
        if (stderr !== "" || (error !== null && stdout === "")) reject(error ?? new Error(stderr))
        else resolve(stdout)
      })
    })
    const problems = new Map<string, Array<Problem>>()
    for (const text of output.split(/\n(?=\S)/).filter((text) => text.trim() !== "")) {
      const [, path, line, message] = /^(.+?)\((\d+),\d+\): error TS\d+: ([\s\S]*)$/.exec(text.trimEnd()) ?? []
      if (path === undefined || message === undefined) throw new Error(text)
      problems.set(nameOf(path), [...(problems.get(nameOf(path)) ?? []), { line: Number(line), message }])
    }
    const declarations = readdirSync(folder, { recursive: true, encoding: "utf8" })
      .filter((file) => file.startsWith("out/") && file.endsWith(".d.ts"))
      .map((file) => [nameOf(file.slice("out/".length)), readFileSync(join(folder, file), "utf8")] as const)
    return { problems, declarations: new Map(declarations) }
  } finally {
    rmSync(folder, { recursive: true })
  }
}
