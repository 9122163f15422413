/** Which replies on a tracking connection confirm a read. The test plays the server, one turn of its loop at a time. */
import { Socket } from "node:net"
import { expect, it } from "@effect/vitest"
import * as Confirming from "../../../src/redis/tracking/Confirming.ts"
import * as Resp3Client from "../../../src/redis/tracking/Resp3Client.ts"

const connect = ({ isCluster = false, threads = 1 } = {}) => {
  const server = { role: "master", threads, pongs: [] as Array<string>, now: 0 }
  const received: Array<string> = []
  const socket = Object.assign(new Socket(), { write: (command: string) => received.push(command) > 0 })
  const client = Resp3Client.make(socket, "", () => {})
  const confirm = Confirming.make(client, isCluster, () => server.now)

  const replyTo = (command: string) => {
    if (command.includes("HELLO")) return `%1\r\n+role\r\n+${server.role}\r\n`
    if (command.includes("CONFIG")) return `%1\r\n+io-threads\r\n+${server.threads}\r\n`
    return `${server.pongs.shift() ?? "+PONG"}\r\n`
  }
  /** Begins some reads at once. For each, it gives the turn of the server that has confirmed it, or "refused". */
  const turnsOf = (reads: number) => {
    const outcomes: Array<number | "refused"> = []
    let turn = 1
    for (let read = 0; read < reads; read++) {
      confirm(
        () => outcomes.push(turn),
        () => outcomes.push("refused")
      )
    }
    for (; turn < 5; turn++)
      for (const command of received.splice(0)) socket.emit("data", Buffer.from(replyTo(command)))
    return outcomes
  }
  return { server, turnsOf, probe: () => client.send(["PING"], () => {}) }
}

for (const age of ["new", "used"]) {
  it.each([
    { threads: 1, state: "idle", turns: [1, 2, 2] },
    { threads: 1, state: "busy", turns: [2, 2, 2] },
    { threads: 2, state: "idle", turns: [2, 2, 2] },
    { threads: 2, state: "busy", turns: [2, 2, 2] }
  ])(`no turn that may have begun before a read confirms it: ${age} connection, $state, io-threads $threads`, (row) => {
    const { probe, turnsOf } = connect(row)
    if (age === "used") turnsOf(1)
    if (row.state === "busy") probe()
    expect(turnsOf(3)).toEqual(row.turns)
  })
}

it("a refusal of the second PING counts too, and only for its own read", () => {
  const { server, turnsOf } = connect({ threads: 2 })
  server.pongs = ["+PONG", "+PONG", "-BUSY Redis is busy running a script"]
  expect(turnsOf(2)).toEqual(["refused", 2])
})

it.each([
  ["at once in a Cluster", true, 0],
  ["after five seconds elsewhere", false, 5000]
])("each time that a master becomes a replica, all reads are refused: %s", (_, isCluster, delay) => {
  const { server, turnsOf } = connect({ isCluster })
  for (let failover = 0; failover < 2; failover++) {
    server.role = "master"
    expect(turnsOf(3)).toEqual([1, 2, 2])
    server.role = "replica"
    server.now += delay
    expect(turnsOf(3)).toEqual(["refused", "refused", "refused"])
  }
})

it("each change in the number of threads counts after five seconds", () => {
  const { server, turnsOf } = connect()
  for (const threads of [1, 4, 1, 4]) {
    server.threads = threads
    server.now += 5000
    expect(turnsOf(1)).toEqual([threads === 1 ? 1 : 2])
  }
})
