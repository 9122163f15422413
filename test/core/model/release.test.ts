import { readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { perProcess } from "../../../src/core/model/perProcess.ts"
import { release } from "../../../src/core/model/release.ts"

it("the source's release is not behind the package's version", () => {
  const [version = ""] = JSON.parse(readFileSync("package.json", "utf8")).version.split("-")
  expect(release.localeCompare(version, "en", { numeric: true })).toBeGreaterThanOrEqual(0)
})

it("a copy of another release does not share a value of the process", () => {
  const other = Symbol.for("effect-ghostdb/release test")
  Reflect.set(globalThis, other, "of 0.13.0")
  expect(perProcess("release test", () => "own")).toBe("own")
  Reflect.deleteProperty(globalThis, other)
  Reflect.deleteProperty(globalThis, Symbol.for(`effect-ghostdb/${release}/release test`))
})
