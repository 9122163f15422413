import { describe, it } from "@effect/vitest"
import { assertFalse, assertTrue, deepStrictEqual, strictEqual } from "@effect/vitest/utils"
import * as ClusterState from "../../../src/client/cluster/ClusterState.ts"
import { type FormerLeader, isBelieved, Votes } from "../../../src/client/cluster/LeaderVotes.ts"

const port = 7991

const votesOf = (members: number, ...addresses: ReadonlyArray<string>) => {
  const votes = new Votes(members)
  for (const address of addresses) votes.add(address)
  return votes
}

describe("Votes", () => {
  it("elect the address that more than half of the members name", () => {
    strictEqual(votesOf(5, "a:10", "b:10", "a:10").elected, undefined)
    strictEqual(votesOf(5, "a:10", "b:10", "a:10", "a:10").elected, "a:10")
  })

  it("of nodes that turn out not to be members are not awaited", () => {
    const votes = votesOf(3, "a:10")
    votes.dismiss()
    strictEqual(votes.elected, undefined)
    votes.dismiss()
    strictEqual(votes.elected, "a:10")
    deepStrictEqual(votes.others, [])
  })

  it("half of the members are not a majority", () => {
    const votes = votesOf(4, "a:10", "a:10")
    strictEqual(votes.elected, undefined)
    deepStrictEqual(votes.others, ["a:10"])
  })

  it("list the addresses without a majority, most votes first", () => {
    deepStrictEqual(votesOf(7, "a:10", "b:10", "b:10", "c:10", "c:10", "c:10").others, ["c:10", "b:10", "a:10"])
    deepStrictEqual(votesOf(3, "a:10", "a:10", "b:10").others, ["b:10"])
  })

  it("show that there is a leader once any member names one", () => {
    assertFalse(votesOf(3).namesAnyLeader)
    assertTrue(votesOf(3, "a:10").namesAnyLeader)
  })
})

describe("isBelieved", () => {
  const calm = ["a", "b", "c"].reduce(
    (state, node) => ClusterState.dialectKnown(state, node, "raft"),
    ClusterState.make(["a", "b", "c"], { replicas: 1, dialect: undefined, now: 0 })
  )
  const reset = ClusterState.disconnected(ClusterState.leaderFound(calm, "a"), "a")
  const cases: ReadonlyArray<{
    readonly what: string
    readonly state: ClusterState.ClusterState
    readonly isEmpty: boolean
    readonly votes: ReadonlyArray<string>
    readonly former?: FormerLeader
    readonly believed: boolean
  }> = [
    { what: "a member that was not reset, named by nobody", state: calm, isEmpty: true, votes: [], believed: true },
    { what: "a member that was reset, named by nobody", state: reset, isEmpty: false, votes: [], believed: false },
    { what: "a member that was reset, named by itself", state: reset, isEmpty: true, votes: ["a:10"], believed: false },
    {
      what: "a member that was reset, named by a majority at another port",
      state: reset,
      isEmpty: true,
      votes: ["a:10", "a:10"],
      former: { node: "b", lostFor: 2000 },
      believed: true
    },
    ...[
      { lostFor: 0, believed: true },
      { lostFor: 999, believed: true },
      { lostFor: 1000, believed: false },
      { lostFor: 2999, believed: false },
      { lostFor: 3000, believed: true }
    ].map(({ believed, lostFor }) => ({
      what: `the former leader, empty, ${lostFor} ms after it was lost`,
      state: reset,
      isEmpty: true,
      votes: ["a:10", "a:10"],
      former: { node: "a", lostFor },
      believed
    })),
    {
      what: "the former leader with its entries",
      state: reset,
      isEmpty: false,
      votes: ["a:10", "a:10"],
      former: { node: "a", lostFor: 2000 },
      believed: true
    }
  ]
  it.each(cases)("$what: $believed", ({ believed, former, isEmpty, state, votes }) => {
    strictEqual(isBelieved(state, { node: "a", isEmpty }, votesOf(3, ...votes), former, port), believed)
  })
})
