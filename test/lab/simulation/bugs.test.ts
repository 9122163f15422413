import { describe, expect, it } from "vitest"
import { parts } from "../fresh/parts.js"
import { bugs } from "./bugs.js"
import { sourcesWith } from "./plant.js"

describe("planted bugs", () => {
  it.each([...bugs, ...Object.values(parts)])("$name: still applies to the sources", (bug) => {
    expect(sourcesWith(bug).size).toBeGreaterThan(0)
  })
})
