/**
 * Predicts whether `dns.lookup` would find a name quickly. A lookup cannot be cancelled, and takes one of very few
 * threads, so only a quick one may use the thread that is left to the program. `dns.Resolver` needs no thread, but
 * knows neither the hosts file nor the search list, so both are read here. Its addresses are never used: the system may
 * have other sources.
 */
import dns from "node:dns"
import { readFile } from "node:fs/promises"

/** The name servers must answer within this many milliseconds. */
const maxWait = 500

/** The words of each line of a file of the system. Windows has no such files. */
const linesOf = async (path: string): Promise<ReadonlyArray<ReadonlyArray<string>>> => {
  const text = await readFile(path, "utf8").catch(() => "")
  return text.split("\n").map((line) => line.replace(/#.*/, "").trim().toLowerCase().split(/\s+/))
}

/**
 * The names that the system's resolver tries for `name`, with and without each search domain, in the order that
 * `resolv.conf(5)` defines.
 */
const candidatesOf = async (name: string): Promise<ReadonlyArray<string>> => {
  if (name.endsWith(".")) return [name]
  const lines = await linesOf("/etc/resolv.conf")
  const [, ...domains] = lines.findLast(([word]) => word === "search" || word === "domain") ?? []
  const [, dots = "1"] = /\bndots:(\d+)/.exec(lines.join()) ?? []
  const searched = domains.map((domain) => `${name}.${domain}`)
  return name.split(".").length > Number(dots) ? [name, ...searched] : [...searched, name]
}

const isNotFound = (error: NodeJS.ErrnoException): boolean => error.code === dns.NOTFOUND || error.code === dns.NODATA

/**
 * Whether a lookup of the name would succeed quickly: the hosts file has it, or the name servers answer within
 * `maxWait` for each name that the resolver would try, up to one that has an address.
 */
export const resolvesQuickly = async (name: string): Promise<boolean> => {
  if ((await linesOf("/etc/hosts")).some((words) => words.includes(name.toLowerCase(), 1))) return true
  const candidates = await candidatesOf(name)
  const resolver = new dns.promises.Resolver({ tries: 1 })
  resolver.setServers(dns.getServers())
  const timer = setTimeout(() => resolver.cancel(), maxWait)
  try {
    for (const candidate of candidates) {
      const answers = await Promise.allSettled([resolver.resolve4(candidate), resolver.resolve6(candidate)])
      if (answers.some((answer) => answer.status === "rejected" && !isNotFound(answer.reason))) return false
      if (answers.some(({ status }) => status === "fulfilled")) return true
    }
    return false
  } finally {
    clearTimeout(timer)
  }
}
