/**
 * Bundles the `ghostdb` command, and the program of the nodes that it starts, with its dependencies: it starts in a
 * third of the time, and users of the library install no command-line framework. `node src/build/command.ts FOLDER`
 * builds it alone.
 */
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import process from "node:process"
import { build, type TsdownBundle } from "tsdown"
import { common, root } from "./options.ts"
import { pureCalls } from "./pure.ts"

const chunksOf = (bundles: ReadonlyArray<TsdownBundle>) =>
  bundles.flatMap(({ chunks }) => chunks).filter((chunk) => chunk.type === "chunk")

/** The page of `ghostdb ui`: one file, which the command reads when it starts. */
const page = async (): Promise<string> => {
  const folder = join(root, "src/cli/commands/ui/page")
  const read = (file: string) => readFileSync(join(folder, file), "utf8")
  const { bundles } = await build({
    ...common,
    entry: { page: join(folder, "app.ts") },
    platform: "browser",
    format: "iife",
    target: "es2022",
    minify: true,
    clean: false,
    write: false
  })
  const script = chunksOf(bundles).map(({ code }) => code.replaceAll("</script", "<\\/script"))
  return read("index.html")
    .replace("<style></style>", () => `<style>${read("style.css")}</style>`)
    .replace("<script></script>", () => `<script>${script.join("")}</script>`)
}

/** The licences of the packages to which some modules belong. */
const noticesOf = (modules: ReadonlyArray<string>): string => {
  const packages = new Set(modules.flatMap((file) => /^.*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(file) ?? []))
  const notices = [...packages].sort().map((folder) => {
    const { license, name, version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"))
    const file = readdirSync(folder).find((file) => /^licen[cs]e/i.test(file))
    return `${name} ${version} (${license})\n\n${file === undefined ? "" : readFileSync(join(folder, file), "utf8")}`
  })
  return notices.join(`\n${"-".repeat(80)}\n\n`)
}

export const buildCommand = async (outDir: string): Promise<void> => {
  const { bundles } = await build({
    ...common,
    entry: { main: "src/cli/main.ts", nodeProgram: "src/cli/commands/serve/nodeProgram.ts" },
    outDir,
    clean: false,
    plugins: [pureCalls],
    // ioredis is a package of the user's own, for `serve --store`.
    deps: { alwaysBundle: [/^effect\b/], neverBundle: ["ioredis"], onlyBundle: false },
    // Names are kept, so that stack traces stay readable.
    minify: { mangle: false }
  })
  copyFileSync(join(root, "src/cli/reports/grafana-dashboard.json"), join(outDir, "grafana-dashboard.json"))
  writeFileSync(join(outDir, "ui.html"), await page())
  writeFileSync(join(outDir, "NOTICES.txt"), noticesOf(chunksOf(bundles).flatMap(({ moduleIds }) => moduleIds)))
}

if (import.meta.main) await buildCommand(resolve(process.argv[2] ?? join(root, "dist/cli")))
