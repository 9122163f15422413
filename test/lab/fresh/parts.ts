/** Parts of what keeps old values away on Redis, switched off. Those of nodes are among the simulation's bugs. */
import { type Bug, switchedOff } from "../simulation/bugs.js"

/** By the value of `--without`. */
export const parts: Readonly<Record<string, Bug>> = {
  claims: switchedOff(
    "a loaded value is stored whatever has become of its claim",
    "src/redis/connection/ClaimScripts.ts",
    "if found ~= ARGV[1] then return 0 end",
    ""
  ),
  refusals: switchedOff(
    "callers share a value that Redis has refused",
    "src/redis/commands/Keys.ts",
    '"NOT_STORED" : "REFUSED"',
    '"NOT_STORED" : "STORED"'
  ),
  tracking: switchedOff(
    "near caches are not told of writes",
    "src/redis/tracking/Tracking.ts",
    "else onKeys(",
    "else void ("
  )
}
