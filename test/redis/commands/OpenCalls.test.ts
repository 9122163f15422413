/** The one timer that ends all commands of a Redis client which take too long. */
import { setImmediate as turn } from "node:timers/promises"
import { expect, it } from "@effect/vitest"
import { OpenCall, OpenCalls } from "../../../src/redis/commands/OpenCalls.ts"

it("two timers that fire in one turn end no command before its deadline", async () => {
  const timers = new Map<() => void, number>()
  const open = new OpenCalls({
    add: (deadline, late) => {
      timers.set(late, deadline)
      return () => void timers.delete(late)
    }
  })
  const fire = (now: number) => {
    for (const [late, deadline] of [...timers]) if (deadline <= now && timers.delete(late)) late()
  }
  const expired: Array<number> = []
  class Call extends OpenCall {
    readonly deadline: number

    constructor(deadline: number) {
      super()
      this.deadline = deadline
    }
    expire(): void {
      open.delete(this)
      expired.push(this.deadline)
    }
  }

  open.add(new Call(5000))
  // The deadline of a command has passed at its start if its caller has already waited that long.
  for (const deadline of [200, 100]) {
    const call = new Call(deadline)
    open.add(call)
    fire(200)
    open.delete(call)
  }
  await turn()
  expect(expired).toEqual([])

  fire(5000)
  await turn()
  expect(expired).toEqual([5000])
})

it("commands whose deadlines are rounded to the same time share one timer", () => {
  const started: Array<number> = []
  const open = new OpenCalls({
    add: (deadline) => {
      started.push(deadline)
      return () => {}
    }
  })
  class Call extends OpenCall {
    readonly deadline: number

    constructor(deadline: number) {
      super()
      this.deadline = deadline
    }
    expire(): void {}
  }
  for (const deadline of [501, 502, 510, 511, 500]) open.add(new Call(deadline))
  expect(started).toEqual([510, 500])
})
