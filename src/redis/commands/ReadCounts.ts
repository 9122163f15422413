/**
 * Estimates how many gets and misses a server has had from programs. The server's own counts of reads, `hits` and
 * `misses`, include those of this package's scripts, which are subtracted. `calls` counts the calls of a command.
 *
 * | a script that | calls |
 * | - | - |
 * | inspects an empty key | `TYPE`, which is a miss |
 * | inspects a list, which is a lease | `TYPE` and `LINDEX` |
 * | inspects an entry | `TYPE`, `GET` and `PTTL` |
 * | recognizes a retry | `TIME`, one `GET`, and perhaps `GETRANGE` |
 */
export const withoutOwnReads = (hits: number, misses: number, calls: (command: string) => number) => {
  const [inspections, ofLeases, pttlCalls, timeCalls] = [calls("type"), calls("lindex"), calls("pttl"), calls("time")]
  // Other programs may send any of the three commands too, so the rarest counts.
  const ofEntries = Math.min(Math.max(calls("get") - timeCalls, 0), pttlCalls, inspections)
  const ownReads = inspections + ofLeases + pttlCalls + ofEntries + timeCalls + calls("getrange")
  const gets = Math.max(hits + misses - ownReads, 0)
  const ofEmptyKeys = Math.max(inspections - ofLeases - ofEntries, 0)
  // The other calls of `PTTL` go with the gets of near caches, and are taken to miss as often as gets do.
  const shareOfGets = gets === 0 ? 0 : gets / (gets + pttlCalls - ofEntries)
  return { gets, misses: Math.min(Math.max(Math.round((misses - ofEmptyKeys) * shareOfGets), 0), gets) }
}
