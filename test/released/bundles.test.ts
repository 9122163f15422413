/** Where the code of releases comes from. */
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { pathToFileURL } from "node:url"
import { describe, expect, it } from "vitest"
import { bundleOf, previous, releases } from "../support/releasedCode.ts"
import { hasGit } from "../support/tools.ts"
import { runsCodeOf } from "./releases.ts"

const [oldest] = releases

const newFolder = () => mkdtempSync(join(tmpdir(), "ghostdb-"))

it("only the previous release has its code in the tree", () => {
  const files = readdirSync("test/released", { recursive: true, encoding: "utf8" })
  expect(files.filter((file) => file.endsWith(".mjs")).sort()).toEqual([
    `${previous}/package-v4.mjs`,
    `${previous}/package.mjs`
  ])
})

it("a name that is no release is refused with the list of releases", () => {
  expect(() => bundleOf("0.3.0")).toThrow(/none of the releases on record: .*0\.3\.0-7b125c3/)
})

it("older code fails in an export, with the remedy", () => {
  expect(() => bundleOf(oldest, "package.mjs", newFolder())).toThrow(/only in git's history.*work in a clone/)
})

if (runsCodeOf(oldest)) {
  describe.skipIf(!hasGit)("in a shallow clone", () => {
    const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"].flatMap((one) => [
      "-c",
      one
    ])
    const git = (cwd: string, ...args: ReadonlyArray<string>) =>
      execFileSync("git", [...settings, ...args], { cwd, stdio: "pipe" })

    it("older code fails with a remedy, after which its last version is found", () => {
      const origin = newFolder()
      const file = join(origin, "test/released", oldest, "package.mjs")
      mkdirSync(dirname(file), { recursive: true })
      git(origin, "init")
      for (const change of [
        () => writeFileSync(file, "first"),
        () => writeFileSync(file, "last"),
        () => rmSync(file)
      ]) {
        change()
        git(origin, "add", "--all")
        git(origin, "commit", "--message", "Change the bundle")
      }
      const clone = newFolder()
      git(clone, "clone", "--depth", "1", pathToFileURL(origin).href, ".")
      expect(() => bundleOf(oldest, "package.mjs", clone)).toThrow("git fetch --unshallow")
      git(clone, "fetch", "--unshallow")
      expect(readFileSync(bundleOf(oldest, "package.mjs", clone), "utf8")).toBe("last")
    })
  })
}
