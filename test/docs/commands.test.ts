/** The commands that documents and comments name exist, and the lists behind them are true. */
import { existsSync, readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { laboratories } from "../lab/laboratories.ts"
import { root } from "./snippets.ts"

const text = (file: string) => readFileSync(join(root, file), "utf8")

const files = [
  ...["README.md", "package.json", ".ci/run"],
  ...["src", "test", "examples", ".github"]
    .flatMap((folder) => readdirSync(join(root, folder), { recursive: true }).map((file) => `${folder}/${file}`))
    .filter((file) => /\.(md|ts|yml)$/.test(file))
]

/** The places where the pattern's group is none of these names. */
const unknown = (pattern: RegExp, names: ReadonlyArray<string>) =>
  files.flatMap((file) =>
    [...text(file).matchAll(pattern)].flatMap(([all, name = ""]) => (names.includes(name) ? [] : `${file}: ${all}`))
  )

it("every script that is named is in package.json", () => {
  const scripts = Object.keys(JSON.parse(text("package.json")).scripts)
  expect(unknown(/npm run ([a-z]+(?::[a-z-]+)?)/g, scripts)).toEqual([])
})

it("every laboratory that is named is in the list", () => {
  const names = laboratories.map(({ name }) => name)
  expect(unknown(/npm run lab -- ([a-z-]+)/g, names)).toEqual([])
})

it("the list has every laboratory's main program, and only files that exist", () => {
  const listed = laboratories.map(({ file }) => `test/lab/${file}`)
  expect(files.filter((file) => /^test\/lab\/.+\/main\.ts$/.test(file) && !listed.includes(file))).toEqual([])
  expect(listed.filter((file) => !existsSync(join(root, file)))).toEqual([])
})
