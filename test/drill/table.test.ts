/** The guide's table of incidents says what the drill asserts. */
import { readFileSync } from "node:fs"
import { expect, it } from "vitest"
import type { Exception } from "./judge.ts"
import { incidents } from "./table.ts"

/** Semicolons separate a cell's incidents, and "**Redis** restarts, or freezes" stands for two. */
const namesIn = (cell: string) =>
  cell.split("; ").flatMap((clause) => {
    const [, subject, events] = /^\*\*(.+?)\*\* (.+)/.exec(clause) ?? []
    return events?.split(/, (?:or )?/).map((event) => `${subject} ${event}`) ?? [clause]
  })

/** The page's words for the writes that a process can miss. */
const missedUnder: Readonly<Record<Exception, string>> = {
  V16: "other processes'",
  V17: "its own too",
  V18: "its own too",
  V20: "those to keys that move",
  V25: "its own too",
  V29: "its own too"
}

const lineOf = (name: string, ...outcome: ReadonlyArray<string>) => [name.replaceAll(",", ""), ...outcome].join(" | ")

it("the page on outages has each incident of the drill, with the requests that may fail and its exceptions", () => {
  const page = readFileSync(new URL("../../examples/guide/outages.md", import.meta.url), "utf8")
  const [, table = ""] = /^\| incident .*\n.*\n((?:\|.*\n)+)/m.exec(page) ?? []
  const written = table
    .replace(/\[(.+?)\]\(.+?\)/g, "$1")
    .trim()
    .split("\n")
    .map((line) => line.split(/ *\| */).slice(1, -1))
    .flatMap(([cell = "", ...outcome]) => namesIn(cell).map((name) => lineOf(name, ...outcome)))
  const drilled = incidents.map(({ exceptions = [], mayFail, name }) => {
    const last = exceptions.at(-1)
    return lineOf(
      name,
      mayFail?.map((route) => `${route}s`).join(" and ") ?? "none",
      last === undefined ? "none" : `${missedUnder[last]} (${exceptions.join(", ")})`
    )
  })
  expect(written.sort()).toEqual(drilled.sort())
})
