/** Synthetic traces that tell eviction policies apart. They are the same in every run. */

/** A read of a key, whose value has that many bytes. */
export type Read = readonly [key: string, bytes: number]

/** The bytes of a value, and their mean where sizes are mixed. */
export const valueBytes = 1000

/** Numbers from 0 to 1, by the generator of Park and Miller. */
export const randomOf = (seed: number): (() => number) => {
  let state = seed
  return () => {
    state = (state * 48_271) % 2_147_483_647
    return state / 2_147_483_647
  }
}

/** Ranks below `count`, by Zipf's law with the exponent 0.9. */
const zipfOf = (count: number, random: () => number) => () =>
  Math.floor((0.5 ** 0.1 + random() * ((count + 0.5) ** 0.1 - 0.5 ** 0.1)) ** 10 - 0.5)

/** Traces of that many reads, by their names, for a node that holds `capacity` values. */
export const workloads = (capacity: number, length: number): Record<string, ReadonlyArray<Read>> => {
  const random = randomOf(20_030_331)
  const zipf = zipfOf(6 * capacity, random)
  const below = (count: number) => Math.floor(random() * count)
  const share = (part: number) => Math.round(part * capacity)
  const trace = (keyAt: (at: number) => number | string) =>
    Array.from({ length }, (_, at): Read => [`${keyAt(at)}`, valueBytes])
  // From 20 bytes to 5.5 KB, evenly on a logarithmic scale.
  const sizes = Array.from({ length: 6 * capacity }, () => Math.round(20 * 280 ** random()))
  const visits = (times: number, apart: number) => (at: number) => Math.floor(at / times) - (at % times) * share(apart)
  let newest = 0
  return {
    "Zipf 0.9": trace(zipf),
    "half one-hit wonders": trace((at) => (random() < 0.5 ? zipf() : `once${at}`)),
    "mixed sizes": trace(zipf).map(([key]) => [key, sizes[Number(key)] ?? valueBytes]),
    "recent items": trace(() => (random() < 0.3 ? ++newest : newest + Math.ceil(Math.log(random()) * share(0.3)))),
    "shifting hot set": trace((at) => `${Math.floor(at / share(1.6))}:${below(share(0.8))}`),
    "second visits": trace(visits(2, 0.3)),
    "third visits": trace(visits(3, 0.3)),
    "a hot set between scans": trace((at) => (at % share(4) < share(2) ? below(share(0.7)) : `scan${at}`))
  }
}
