/** Which snapshots of other processes have seen the changes that this one has received. */
import { assert, it } from "@effect/vitest"
import { History } from "../../../src/pgcache/memory/History.ts"
import * as Snapshot from "../../../src/pgcache/memory/Snapshot.ts"
import { Conditions } from "../../../src/pgcache/memory/TagConditions.ts"

const tag = "outbox-table:items/"

/** The snapshots among these that see a change which a confirmation with the snapshot `770:778:770` has reported. */
const seeing = (xid: number, snapshots: ReadonlyArray<string>) => {
  const history = new History(1e6, new Conditions())
  history.restart({ sequenceNumber: 1, snapshot: Snapshot.parse("700:700:") })
  history.add(tag, [xid], { sequenceNumber: 2, snapshot: Snapshot.parse("770:778:770") })
  return snapshots.filter((text) => history.isSeenBy(Snapshot.parse(text), [tag]))
}

it("a change of a known transaction is seen by each snapshot that sees that transaction", () => {
  assert.deepStrictEqual(seeing(775, ["775:775:", "775:778:775", "776:776:"]), ["776:776:"])
})

it("a record that stands for too many is seen although the transaction whose id it has stays open", () => {
  const [earlier, later] = [
    ["777:777:", "770:778:770,777"],
    ["770:778:770", "778:782:778", "783:783:"]
  ]
  assert.deepStrictEqual(seeing(778, [...earlier, ...later]), later)
})
