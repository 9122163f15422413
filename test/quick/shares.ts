/** Reports the files that make `npm test` long. It fails no run, because no verdict depends on speed. */
import { relative } from "node:path"
import type { Reporter } from "vitest/node"

/** A file may take so many times as long as the average file. A bound in seconds would depend on the machine. */
const share = 8

/** The model test tries all features together, which is worth more than one share. */
const exempt = "test/model.test.ts"

/** A line for each file that has taken more than its share, from the milliseconds of all files. */
export const beyondShare = (times: ReadonlyMap<string, number>): ReadonlyArray<string> => {
  const most = (share * [...times.values()].reduce((sum, millis) => sum + millis, 0)) / times.size
  const seconds = (millis: number) => `${(millis / 1000).toFixed(1)} s`
  return [...times]
    .filter(([file, millis]) => millis > most && file !== exempt)
    .map(([file, millis]) => `${file} took ${seconds(millis)}, and its share is ${seconds(most)}.`)
}

export const shares: Reporter = {
  onTestRunEnd(files) {
    const lines = beyondShare(new Map(files.map((file) => [relative(".", file.moduleId), file.diagnostic().duration])))
    for (const line of lines) console.log(`${line} Shorten it, or list it as slow in test/stages.ts.`)
    console.log("\nThese are the quick tests. `npm run test:all` adds the slow ones, and those that need a server.")
  }
}
