/**
 * Fails a file of this folder if one of its tests leaves a socket open, and names that test. The check follows the whole
 * file, because tests may run concurrently or share a client.
 */
import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest"
import * as Sockets from "./sockets.ts"

if (expect.getState().testPath?.includes("/test/redis/")) {
  const running = new Set<{ readonly name: string }>()
  const names = () => Array.from(running, ({ name }) => `"${name}"`).join(" or ") || "a hook"
  let leaks: ReturnType<typeof Sockets.watch>
  beforeAll(() => {
    leaks = Sockets.watch(names)
  })
  beforeEach(({ task }) => void running.add(task))
  afterEach(({ task }) => void running.delete(task))
  afterAll(async () => expect(await leaks(), "the sockets that are left open").toEqual([]))
}
