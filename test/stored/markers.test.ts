/** Code for earlier releases carries the marker that src/README.md explains. */
import { readdirSync, readFileSync } from "node:fs"
import { expect, it } from "@effect/vitest"

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8")

/** The numbers of the earlier releases. */
const numbers = "0\\.(?:[1-9]|1[0-3])\\.0"
const mention = new RegExp(
  `(?<![\\d.]|since )(${numbers})(?!\\.?\\d)|\\b(earlier|older|old|previous|former|last) releases?\\b|\\breleases (before|up to)\\b`,
  "i"
)
const marker = new RegExp(`^COMPAT\\(${numbers}, (programs|requests|data)\\): \\S`)

/** A block comment, a run of line comments, or one line of code. */
const passage = /^ *\/\*[\s\S]*?\*\/.*|(?:^ *\/\/.*\n?)+|^.+/gm

/** Finds invalid markers, and mentions without a marker. The marker that opens a file `…Compat.ts` covers all of it. */
const problemsIn = (file: string, text: string): ReadonlyArray<string> => {
  const passages = (text.match(passage) ?? []).map((one) => one.replace(/\s*\n\s*(\*|\/\/)? ?/g, " ").trim())
  const isCovered = file.endsWith("Compat.ts") && passages[0]?.includes("COMPAT")
  return passages.flatMap((one) => {
    const markers = Array.from(one.matchAll(/COMPAT/g), ({ index }) => one.slice(index))
    if (!markers.every((text) => marker.test(text))) return `${file} has an invalid or outdated marker: ${one}`
    return markers.length === 0 && !isCovered && mention.test(one) ? `${file} lacks a marker: ${one}` : []
  })
}

it("the source names an earlier release only under a valid marker", () => {
  const files = readdirSync(new URL("../../src", import.meta.url), { recursive: true, encoding: "utf8" }).filter(
    (file) => /\.(ts|m?js)$/.test(file) && !file.startsWith("build")
  )
  expect(files).toContain("GhostDB.ts")
  expect(files.flatMap((file) => problemsIn(file, read(`src/${file}`)))).toEqual([])
})

it.each([
  ["a number in a comment", "// It is for 0.2.0."],
  ["a number in code", 'const release = "0.1.0"'],
  ["words on two lines", "/**\n * It is for earlier\n * releases.\n */"],
  ["a mention after a marked comment", "// COMPAT(0.2.0, data): Why.\nrun()\n// It is for 0.2.0."],
  ["a marker without a kind", "// COMPAT(0.2.0): Why."],
  ["a marker of an unknown release", "// COMPAT(0.0.7, data): Why."],
  ["an unknown kind", "// COMPAT(0.2.0, neighbour): Why."]
])("the check finds %s", (_, text) => {
  expect(problemsIn("File.ts", text)).toHaveLength(1)
})
