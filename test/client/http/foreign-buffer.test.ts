/** Before 1.4, Bun reads into a buffer of its own, and passes that one to a socket's `onread.callback`. */
import { expect, it } from "vitest"
import { run } from "../../support/program.ts"

it("a client reads its replies from the buffer that the runtime has filled", async () => {
  expect(await run("foreign-buffer")).toBe("hello\n")
})
