import { expect, it } from "vitest"
import { parts, sourceWithout } from "./parts.ts"

it.each(Object.values(parts))("$name: still applies to the sources", (part) => {
  expect(sourceWithout(part)).not.toContain(part.find)
})
