import { describe, expect, it } from "@effect/vitest"
import { Deque } from "../../../src/client/http/Deque.ts"
import { PendingRequest, RequestGroup, RequestQueue } from "../../../src/client/http/RequestQueue.ts"

const unblocked = Number.POSITIVE_INFINITY

const setting = () => {
  const ends: Array<readonly [string, unknown]> = []
  const queue = new RequestQueue()
  const inFlight = new Deque<PendingRequest>()
  const gone = new Set<string>()
  const push = (name: string, deadline = 100, body: string | Uint8Array | (() => string | undefined) = name) => {
    const requester = {
      payload: () => (typeof body === "function" ? body() : body),
      isWanted: () => !gone.has(name),
      settle: (_: number, outcome: unknown) => void ends.push([name, outcome])
    }
    queue.push(new PendingRequest("", requester, 0, deadline))
  }
  return { ends, queue, inFlight, gone, push }
}

describe("RequestQueue", () => {
  it("a batch is in order, has at most the requested number, and ends with a body of bytes", () => {
    const { inFlight, push, queue } = setting()
    push("a")
    push("b")
    push("c", 100, new Uint8Array(3))
    push("d")
    expect(queue.take(1, 0, inFlight)).toEqual({ requests: 1, text: "1\r\n\r\na", bytes: undefined })
    expect(queue.take(9, 0, inFlight)).toEqual({ requests: 2, text: "1\r\n\r\nb3\r\n\r\n", bytes: new Uint8Array(3) })
    expect(queue.take(9, 5, inFlight)?.text).toBe("1\r\n\r\nd")
    expect(queue.take(9, 5, inFlight)).toBeUndefined()
    expect([...inFlight].map(({ writtenAt }) => writtenAt)).toEqual([0, 0, 0, 5])
  })

  it("a batch leaves out requests that are abandoned, withheld or too late", () => {
    const { ends, gone, inFlight, push, queue } = setting()
    push("gone")
    gone.add("gone")
    push("withheld", 100, () => undefined)
    push("late", 10)
    push("sent")
    expect(queue.take(9, 10, inFlight)?.text).toBe("4\r\n\r\nsent")
    expect(ends).toEqual([["late", expect.objectContaining({ reason: "QueueTimeout" })]])
  })

  it("a request that cannot be answered in time gives its turn to one that can", () => {
    const { ends, inFlight, push, queue } = setting()
    push("ahead")
    queue.take(9, 10, inFlight, 50)
    push("hopeless", 110)
    push("in time", 111)
    expect(queue.take(9, 10, inFlight, 50)?.text).toBe("7\r\n\r\nin time")
    expect(ends).toEqual([["hopeless", expect.objectContaining({ reason: "QueueTimeout" })]])
  })

  it("a request that those in flight would make late is not sent", () => {
    const { ends, inFlight, push, queue } = setting()
    for (const body of ["a", "b", "c"]) push(body, 120)
    expect(queue.take(9, 10, inFlight, 50)?.text).toBe("1\r\n\r\na1\r\n\r\nb")
    expect(ends).toEqual([["c", expect.objectContaining({ reason: "QueueTimeout" })]])
  })

  it("with nothing in flight, a request is sent, however slow the node was", () => {
    const { ends, inFlight, push, queue } = setting()
    push("short of time", 20)
    expect(queue.take(9, 10, inFlight, 500)?.requests).toBe(1)
    expect(ends).toEqual([])
  })

  it("a deadline that passes while the process is blocked is Overloaded", () => {
    const { ends, push, queue } = setting()
    push("before", 10)
    push("meanwhile", 20)
    push("after", 2000)
    queue.expire({ now: 1000, paused: 0, blockedSince: 15 })
    expect(ends).toEqual([
      ["before", expect.objectContaining({ reason: "QueueTimeout" })],
      ["meanwhile", { reason: "Overloaded", detail: "this process was blocked for 985 ms" }]
    ])
    expect([queue.length, queue.nextDeadline]).toEqual([1, 2000])
    queue.expire({ now: 3000, paused: 0, blockedSince: unblocked })
    expect([queue.length, queue.nextDeadline]).toEqual([0, unblocked])
  })

  it("requests that the node has not processed return to the front, in order", () => {
    const { inFlight, push, queue } = setting()
    for (const name of ["a", "b", "c"]) push(name)
    queue.take(2, 0, inFlight)
    queue.putBack([...inFlight])
    expect(queue.take(9, 0, inFlight)?.text).toBe("1\r\n\r\na1\r\n\r\nb1\r\n\r\nc")
  })

  const pushLater = ({ ends, queue }: ReturnType<typeof setting>, name: string) => {
    const requester = {
      payload: () => name,
      isWanted: () => true,
      settle: (_: number, outcome: unknown) => void ends.push([name, outcome])
    }
    queue.push(new RequestGroup("", requester, 0, 100, ["first ", "second "]))
  }
  const reply = (body: string) => ({ status: 200, body })

  it("a later request goes into one write with the earlier ones, and has the last reply", () => {
    const scene = setting()
    const { ends, inFlight, push, queue } = scene
    push("a")
    pushLater(scene, "b")
    expect(queue.take(2, 0, inFlight, 0, 4)).toMatchObject({ requests: 4, text: "1\r\n\r\nafirst second 1\r\n\r\nb" })
    for (const body of ["1", "2", "3", "4"]) inFlight.shift()?.settle(reply(body))
    expect(ends).toEqual([
      ["a", reply("1")],
      ["b", reply("4")]
    ])
  })

  it("a later request waits for room, and if there is never enough, for each reply", () => {
    const scene = setting()
    const { ends, inFlight, push, queue } = scene
    push("a")
    pushLater(scene, "b")
    push("c")
    expect(queue.take(3, 0, inFlight)?.text).toBe("1\r\n\r\na")
    expect(queue.take(2, 0, inFlight)).toBeUndefined()
    inFlight.shift()?.settle(reply("1"))
    for (const text of ["first ", "second ", "1\r\n\r\nb", "1\r\n\r\nc"]) {
      expect(queue.take(1, 0, inFlight)?.text).toBe(text)
      inFlight.shift()?.settle(reply(text))
    }
    expect(ends.map(([name]) => name)).toEqual(["a", "b", "c"])
  })

  it("a node that closes the connection gets only what it has not carried out, once", () => {
    const scene = setting()
    const { inFlight, queue } = scene
    pushLater(scene, "b")
    queue.take(9, 0, inFlight)
    inFlight.shift()?.settle(reply("1"))
    queue.putBack([...inFlight])
    expect(queue.length).toBe(1)
    expect(queue.take(9, 0, inFlight)?.text).toBe("second 1\r\n\r\nb")
  })

  it("a failure of an earlier request is that of the later one", () => {
    const scene = setting()
    const { ends, inFlight, queue } = scene
    pushLater(scene, "b")
    queue.take(1, 0, inFlight)
    const failure = { reason: "Reset", detail: "" } as const
    inFlight.shift()?.settle(failure)
    expect(ends).toEqual([["b", failure]])
  })

  it("abandoned requests do not pile up", () => {
    const { gone, inFlight, push, queue } = setting()
    gone.add("gone")
    for (let i = 0; i < 100_000; i++) push(i % 100 === 0 ? "kept" : "gone")
    expect(queue.length).toBeLessThan(5000)
    expect(queue.nextDeadline).toBe(100)
    expect(queue.take(2000, 0, inFlight)?.requests).toBe(1000)
  })

  it("a long queue is scanned a few times, not at each request", () => {
    let looks = 0
    const queue = new RequestQueue()
    const requester = { payload: () => "", isWanted: () => ++looks > 0, settle: () => {} }
    for (let i = 0; i < 100_000; i++) queue.push(new PendingRequest("", requester, 0, 100))
    expect(looks).toBeLessThan(300_000)
  })
})

describe("Deque", () => {
  it("retains the selected elements, in order, wherever it begins", () => {
    const deque = new Deque<number>()
    for (let i = 0; i < 12; i++) deque.push(i)
    for (let i = 0; i < 10; i++) deque.shift()
    for (let i = 12; i < 22; i++) deque.push(i)
    deque.retain((item) => item % 2 === 1)
    expect([...deque]).toEqual([11, 13, 15, 17, 19, 21])
    deque.push(22)
    expect([deque.shift(), deque.length]).toEqual([11, 6])
    deque.retain(() => false)
    expect([deque.shift(), deque.length]).toEqual([undefined, 0])
  })
})
