/** Which fences a client sends to a server after one may have lost writes. The test plays the servers. */
import { describe, expect, it } from "@effect/vitest"
import { broken, type Fence } from "../../../src/core/model/Fence.ts"
import { NoMoreServers } from "../../../src/core/model/GhostDBError.ts"
import type { OnReply } from "../../../src/redis/connection/Connection.ts"
import { leasePrefix } from "../../../src/redis/connection/LeaseScripts.ts"
import { Leases } from "../../../src/redis/consistency/KeyLeases.ts"
import type { Route } from "../../../src/redis/servers/Server.ts"

/** A server that has every lease, as a replica may that lacks the last writes. */
const server = () => {
  const route = { server: {}, send: (_: string, __: unknown, onReply: OnReply) => onReply(undefined, 1) }
  // Nothing else is used here.
  return route as unknown as Route
}

/** Takes a fence. `meanwhile` runs before the server's reply arrives. */
const fenceOf = (leases: Leases, route: Route, meanwhile = () => {}) =>
  new Promise<Fence>((resolve) => {
    const send: Route["send"] = (_, __, onReply) => {
      meanwhile()
      onReply(undefined, `${leasePrefix}1`)
    }
    leases.take({ ...route, send }, "key", "plain", (_, fence) => resolve(fence!))
  })

const uses: Record<string, (leases: Leases, route: Route, fence: Fence, onReply: OnReply) => void> = {
  "is stored": (leases, route, fence, onReply) => onReply(undefined, leases.expectedBy(fence, route) && 1),
  "is stored through a gateway": (leases, route, { text }, onReply) =>
    onReply(undefined, leases.expectedBy({ text }, route) && 1),
  "goes to late callers": (leases, route, fence, onReply) => leases.check(route, "key", fence, onReply)
}

describe.each(Object.entries(uses))("a loaded value %s", (_, use) => {
  const setUp = () => {
    const [leases, own, other] = [new Leases(), server(), server()]
    const holds = (route: Route, fence: Fence) =>
      new Promise((resolve) => use(leases, route, fence, (_, reply) => resolve(reply === 1)))
    return { leases, holds, other, own }
  }

  it("only if its load began after each restart of its server", async () => {
    const { leases, holds, own } = setUp()
    for (const _ of ["first", "second"]) {
      const before = await fenceOf(leases, own)
      leases.invalidateFences(own.server)
      const after = await fenceOf(leases, own)
      expect([await holds(own, before), await holds(own, after)]).toEqual([false, true])
    }
  })

  it("although another server has restarted", async () => {
    const { leases, holds, other, own } = setUp()
    const fence = await fenceOf(leases, own)
    leases.invalidateFences(other.server)
    expect(await holds(own, fence)).toBe(true)
  })

  it("where its slot has moved to, unless a server has failed during the load", async () => {
    const { leases, holds, other, own } = setUp()
    leases.invalidateFences(own.server)
    const fence = await fenceOf(leases, own)
    expect(await holds(other, fence)).toBe(true)
    leases.invalidateFences(own.server)
    expect(await holds(other, fence)).toBe(false)
  })

  it("in no case if the reply to its lease comes from a master that has been replaced", async () => {
    const { leases, holds, other, own } = setUp()
    const fence = await fenceOf(leases, own, () => leases.invalidateFences(own.server))
    expect(await holds(other, fence)).toBe(false)
  })

  it("under another client's fence, which only the server can judge", async () => {
    const { leases, holds, own } = setUp()
    leases.invalidateFences(own.server)
    expect(await holds(own, await fenceOf(new Leases(), own))).toBe(true)
  })

  it("in no case after an unknown error of a server that has run scripts before", async () => {
    const { leases, holds, own } = setUp()
    const error = new NoMoreServers({ failures: [{ node: "own", reason: "BadReply", detail: "ERR of a proxy" }] })
    expect([leases.afterFailure(error, 0), leases.areAvailable]).toEqual([broken, false])
    await fenceOf(leases, own)
    expect([await holds(own, leases.afterFailure(error, 0)), leases.areAvailable]).toEqual([false, true])
  })
})

it("a key that another program uses gives no fence", () => {
  const fences: Array<Fence | undefined> = []
  const send: Route["send"] = (_, __, onReply) => onReply(undefined, null)
  new Leases().take({ ...server(), send }, "key", "plain", (_, fence) => fences.push(fence))
  expect(fences).toEqual([undefined])
})
