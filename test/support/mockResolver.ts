/** Takes the place of the machine's resolver and name servers, so that a test asks neither. */
import dns from "node:dns"
import { isIP } from "node:net"
import { vi } from "@effect/vitest"
import { Effect } from "effect"

const notFound = (name: string) => Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: dns.NOTFOUND })

/**
 * Until the mocks are restored, `localhost` and the names below it are 127.0.0.1, and all other names are unknown. The
 * lookup of a name takes `millis`.
 */
export const mockResolver = (millis = 0): void => {
  vi.spyOn(dns, "lookup").mockImplementation((name: string, ...rest: Array<unknown>) => {
    const [options] = rest
    const family = isIP(name)
    const found = family === 0 ? { address: "127.0.0.1", family: 4 } : { address: name, family }
    const wantsAll = typeof options === "object" && options !== null && "all" in options && options.all === true
    const success = wantsAll ? [null, [found]] : [null, found.address, found.family]
    const answer = family !== 0 || /(^|\.)localhost$/.test(name) ? success : [notFound(name)]
    const onAnswer = rest.at(-1)
    if (typeof onAnswer === "function") setTimeout(() => onAnswer(...answer), family === 0 ? millis : 0)
  })
  for (const question of ["resolve4", "resolve6"] as const)
    vi.spyOn(dns.promises.Resolver.prototype, question).mockRejectedValue(notFound("any name"))
}

/** {@link mockResolver} until the scope closes. */
export const mockedResolver = Effect.acquireRelease(
  Effect.sync(() => mockResolver()),
  () => Effect.sync(() => vi.restoreAllMocks())
)
