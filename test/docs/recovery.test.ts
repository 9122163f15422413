import { existsSync, readFileSync } from "node:fs"
import { expect, it } from "@effect/vitest"

const root = new URL("../../", import.meta.url)

it("each way back from trouble names a source file and a test that exist", () => {
  const rows = readFileSync(new URL("src/recovery.md", root), "utf8").match(/^\|.*`.*/gm) ?? []
  const files = rows.flatMap((row) => {
    const [, state = "", , , , tests = ""] = row.split("|")
    const [, source] = /`(\S+\.ts)`/.exec(state) ?? []
    return [`src/${source}`, ...tests.split(",").map((name) => `test/${name.trim().replaceAll("`", "")}.test.ts`)]
  })
  expect(files).not.toEqual([])
  expect(files.filter((file) => !existsSync(new URL(file, root)))).toEqual([])
})
