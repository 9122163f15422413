/** The contenders and the mixes of a run, as its options choose them. */
import type { CacheName } from "./server.js"

export interface Contender {
  /** Its name in `--contender` and in the file of a profile. */
  readonly name: string
  readonly label: string
  readonly cache: CacheName
  /** Whether its Redis refuses `CONFIG`, as hosted ones do. */
  readonly forbidsConfig?: boolean
  /** Whether it runs on the checkout of `--against`. */
  readonly isOfOther?: boolean
  /** Whether it runs only if `--contender` names it. */
  readonly isOptional?: boolean
}

/** `other` is the version of the checkout of `--against`. The first contender is what the others are compared with. */
const contendersOf = (other: string | undefined): ReadonlyArray<Contender> => {
  const ofOther = (cache: CacheName, label: string): ReadonlyArray<Contender> =>
    other === undefined ? [] : [{ name: `other-${cache}`, label: `${label} of ${other}`, cache, isOfOther: true }]
  return [
    { name: "none", label: "no cache", cache: "none" },
    ...ofOther("plain", "plain layer"),
    ...ofOther("near-hour", "near cache"),
    { name: "plain", label: "plain layer", cache: "plain" },
    { name: "near", label: "near cache", cache: "near" },
    { name: "near-no-config", label: "near cache, no `CONFIG`", cache: "near", forbidsConfig: true },
    { name: "near-hour", label: "near cache, `ttl` of an hour", cache: "near-hour", isOptional: true },
    { name: "ioredis", label: "ioredis by hand", cache: "ioredis" },
    { name: "bentocache", label: "bentocache", cache: "bentocache" }
  ]
}

export interface Mix {
  /** The percentage of requests that write. */
  readonly writes: number
  /** The milliseconds that are added to each round trip to either server. */
  readonly delay: number
  readonly callers: number
}

/** Mixes with a delay come last, because the services connect anew for them. */
const grid: ReadonlyArray<Mix> = [0, 1].flatMap((delay) =>
  [1, 16].flatMap((callers) => [1, 5, 10].map((writes) => ({ writes, delay, callers })))
)

/** Whether a mix is in the short form, which the guide's page has. */
export const isShort = ({ callers, delay, writes }: Mix): boolean => writes === 5 && (delay === 0 || callers === 1)

/** A mix's name in `--mix`. */
const nameOf = ({ callers, delay, writes }: Mix): string => `${writes},${delay},${callers}`

interface Args {
  readonly full: boolean
  readonly mix: ReadonlyArray<string>
  readonly contender: ReadonlyArray<string>
}

/** What the options choose, or else what is wrong with them. */
export const of = ({ contender, full, mix }: Args, other: string | undefined) => {
  const all = contendersOf(other)
  const unknownOf = (kind: string, given: ReadonlyArray<string>, known: ReadonlyArray<string>) =>
    given.filter((name) => !known.includes(name)).map((name) => `no ${kind} ${name}; there are ${known.join(" ")}`)
  const names = all.map(({ name }) => name)
  const [fault] = [...unknownOf("mix", mix, grid.map(nameOf)), ...unknownOf("contender", contender, names)]
  return (
    fault ?? {
      contenders: all.filter(
        ({ isOptional, name }, at) => at === 0 || (contender.length === 0 ? !isOptional : contender.includes(name))
      ),
      mixes: grid.filter((one) => (mix.length > 0 ? mix.includes(nameOf(one)) : full || isShort(one)))
    }
  )
}
