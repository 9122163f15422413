/** A limit of memory that the system enforces on a process. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"

/**
 * Returns the words to put before a command. With cgroups of version 1, it runs in a new one beneath that of this
 * process, which the scope removes. Version 2 allows no such group beside processes: systemd makes one.
 */
export const memoryLimit = (mebibytes: number) =>
  Effect.gen(function* () {
    const own = /^\d+:memory:(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1]
    if (own === undefined) {
      return {
        prefix: ["systemd-run", "--scope", "--quiet", "-p", `MemoryMax=${mebibytes}M`, "-p", "MemorySwapMax=0"],
        report: () => `with MemoryMax=${mebibytes}M`
      }
    }
    const group = join("/sys/fs/cgroup/memory", own, `ghostdb-soak-${process.pid}`)
    yield* Effect.acquireRelease(
      Effect.sync(() => mkdirSync(group)),
      () => Effect.sync(() => rmdirSync(group))
    )
    writeFileSync(join(group, "memory.limit_in_bytes"), `${mebibytes}M`)
    const withSwap = join(group, "memory.memsw.limit_in_bytes")
    if (existsSync(withSwap)) writeFileSync(withSwap, `${mebibytes}M`)
    const kills = () => /^oom_kill (\d+)/m.exec(readFileSync(join(group, "memory.oom_control"), "utf8"))?.[1]
    return {
      prefix: ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(group, "cgroup.procs")],
      report: () => `killed ${kills()} times in a cgroup of ${mebibytes} MiB`
    }
  })
