import { EventEmitter } from "node:events"
import type * as Net from "node:net"
import { assert, describe, it } from "@effect/vitest"
import { Dialing } from "../../../src/client/http/Dialing.ts"

/** A socket that does what the test says. */
class Socket extends EventEmitter {
  readonly address: string
  destroyed = false

  constructor(address: string) {
    super()
    this.address = address
  }

  destroy() {
    this.destroyed = true
  }

  fail(code: string) {
    this.emit("error", Object.assign(new Error(code), { code }))
    this.emit("close")
  }
}

const dial = (addresses: ReadonlyArray<string>, { attemptTimeout = 5000 } = {}) => {
  const sockets: Array<Socket> = []
  const outcomes: Array<string> = []
  let now = 0
  const dialing = new Dialing(
    {
      resolve: (callback) => callback(null, addresses),
      connect: (address) => {
        const socket = new Socket(address)
        sockets.push(socket)
        // Only what a dialing uses of a socket.
        return socket as unknown as Net.Socket
      },
      readyEvent: "connect",
      attemptTimeout,
      now: () => now
    },
    { buffer: new Uint8Array(1), callback: () => true },
    (socket) => outcomes.push((socket as unknown as Socket).address),
    (error) => outcomes.push(error === undefined ? "closed" : error.message)
  )
  return {
    dialing,
    sockets,
    outcomes,
    tried: () => sockets.map(({ address }) => address),
    at: (time: number) => {
      now = time
      dialing.proceed()
    }
  }
}

describe("connecting to a host with several addresses", () => {
  it("a slow one is not given up for the next", () => {
    const { at, outcomes, sockets, tried } = dial(["slow", "dead"])
    for (const time of [100, 249]) at(time)
    assert.deepStrictEqual(tried(), ["slow"])
    for (const time of [250, 600, 1000]) at(time)
    assert.deepStrictEqual(tried(), ["slow", "dead"])
    sockets[0]?.emit("connect")
    assert.deepStrictEqual(outcomes, ["slow"])
    assert.deepStrictEqual(
      sockets.map(({ destroyed }) => destroyed),
      [false, true]
    )
  })

  it("each has its turn within attemptTimeout, however short that is", () => {
    const { at, outcomes, sockets, tried } = dial(["dead", "dead too", "well"], { attemptTimeout: 90 })
    for (const time of [30, 60]) at(time)
    assert.deepStrictEqual(tried(), ["dead", "dead too", "well"])
    sockets[2]?.emit("connect")
    assert.deepStrictEqual(outcomes, ["well"])
  })

  it("the next is tried at once if one fails", () => {
    const { outcomes, sockets, tried } = dial(["refused", "well"])
    sockets[0]?.fail("ECONNREFUSED")
    assert.deepStrictEqual(tried(), ["refused", "well"])
    sockets[1]?.emit("connect")
    assert.deepStrictEqual(outcomes, ["well"])
  })

  it("if all fail, the error is one of an address that has a route", () => {
    for (const codes of [
      ["ENETUNREACH", "ECONNREFUSED"],
      ["ECONNREFUSED", "ENETUNREACH"]
    ]) {
      const { outcomes, sockets } = dial(["one", "other"])
      for (const [i, code] of codes.entries()) sockets[i]?.fail(code)
      assert.deepStrictEqual(outcomes, ["ECONNREFUSED"])
    }
  })

  it("cancelling destroys the socket, tries no further address, and reports no outcome", () => {
    const { at, dialing, outcomes, sockets, tried } = dial(["one", "other"])
    dialing.cancel()
    at(1000)
    sockets[0]?.emit("close")
    assert.deepStrictEqual([tried(), outcomes, sockets[0]?.destroyed], [["one"], [], true])
  })
})
