/** Parts of what keeps old values away on Redis. A run that has one switched off must find old values. */
import { readFileSync } from "node:fs"

/** A text of a source file, and the replacement that switches the part off. */
export interface Part {
  readonly name: string
  readonly file: string
  readonly find: string
  readonly put: string
}

/** By the value of `--without`. */
export const parts: Readonly<Record<string, Part>> = {
  claims: {
    name: "a loaded value is stored whatever has become of its lease",
    file: "src/redis/connection/LeaseScripts.ts",
    find: "~= ARGV[1] then return 0 end",
    put: "and false then return 0 end"
  },
  refusals: {
    name: "callers share a value that Redis has refused",
    file: "src/redis/commands/Keys.ts",
    find: '"NOT_STORED" : "REFUSED"',
    put: '"NOT_STORED" : "STORED"'
  },
  tracking: {
    name: "near caches are not told of writes",
    file: "src/redis/tracking/Resp3Client.ts",
    find: "onKeys(Array",
    put: "void (Array"
  }
}

/** The part's file with the part switched off. Throws unless the file holds the text exactly once. */
export const sourceWithout = ({ file, find, name, put }: Part): string => {
  const pieces = readFileSync(new URL(`../../../${file}`, import.meta.url), "utf8").split(find)
  if (pieces.length !== 2) throw new Error(`${name}: ${file} holds this ${pieces.length - 1} times:\n${find}`)
  return pieces.join(put)
}
