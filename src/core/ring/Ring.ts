/**
 * The consistent-hash ring: which node holds a key. Placement agrees, key by key, with GhostDB's Python and JavaScript
 * SDKs. A `Ring` is immutable; {@link add} and {@link remove} return a new one.
 *
 * A node has `replicas` points on the ring: the first is its address, point i > 0 is `address:i`. A key belongs to the
 * first point whose hash is equal or greater; past the last point, to the first one. A hash is the CRC-32 of the UTF-8
 * bytes, and hashes are ordered as hexadecimal strings without leading zeros. If two nodes have a point with the same
 * hash, the node that was added first keeps it.
 */

import * as Function from "effect/Function"
import * as Option from "effect/Option"
import * as Pipeable from "effect/Pipeable"
import * as KeyVersion from "./KeyVersion.ts"
import { allocating } from "./RingTooLarge.ts"

/**
 * Marks a {@link Ring}.
 *
 * @category symbols
 * @since 0.1.0
 */
export const TypeId: unique symbol = Symbol.for("effect-ghostdb/Ring")

/**
 * The type of the mark of a {@link Ring}.
 *
 * @category symbols
 * @since 0.1.0
 */
export type TypeId = typeof TypeId

/**
 * A ring of nodes, made by {@link make}.
 *
 * @category models
 * @since 0.1.0
 */
export interface Ring extends Pipeable.Pipeable {
  readonly [TypeId]: TypeId
  /** The number of points that each node has on the ring. */
  readonly replicas: number
  /** @internal in the order in which they were added */
  readonly addresses: ReadonlyArray<string>
  /** @internal the {@link orderKey} of each point, ascending; of equal ones, the node added first comes first */
  readonly points: Float64Array
  /** @internal the address of `points[i]` is `addresses[owners[i]]` */
  readonly owners: Uint32Array
}

class RingImpl extends Pipeable.Class implements Ring {
  readonly replicas: number
  readonly addresses: ReadonlyArray<string>
  readonly points: Float64Array
  readonly owners: Uint32Array
  readonly [TypeId]: TypeId = TypeId
  constructor(replicas: number, addresses: ReadonlyArray<string>, points: Float64Array, owners: Uint32Array) {
    super()
    this.replicas = replicas
    this.addresses = addresses
    this.points = points
    this.owners = owners
  }
}

const crcTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit++) {
    crc = crc & 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1
  }
  return crc
})

/**
 * The CRC-32 (IEEE) of the string's UTF-8 bytes, as a signed 32-bit integer: a JavaScript engine keeps that in a
 * register, where an unsigned one becomes an object. A lone surrogate counts as U+FFFD, as in `TextEncoder`.
 *
 * @internal
 */
export const crc32 = (text: string): number => {
  let crc = -1
  for (let i = 0; i < text.length; i++) {
    let code = text.charCodeAt(i)
    if (code < 0x80) {
      crc = (crc >>> 8) ^ crcTable[(crc ^ code) & 0xff]!
      continue
    }
    code = text.codePointAt(i)!
    if (code > 0xffff) i++
    else if (code >= 0xd800 && code < 0xe000) code = 0xfffd
    // In UTF-8, the first byte begins with a 1 bit for each byte of the character, and the other bytes hold six bits
    // each.
    let following = code < 0x800 ? 1 : code > 0xffff ? 3 : 2
    crc = (crc >>> 8) ^ crcTable[(crc ^ ((0xf80 >> following) | (code >> (6 * following)))) & 0xff]!
    while (following-- > 0) crc = (crc >>> 8) ^ crcTable[(crc ^ (0x80 | ((code >> (6 * following)) & 0x3f))) & 0xff]!
  }
  return ~crc
}

/**
 * Turns a hash into a number that sorts as the hash's hexadecimal string without leading zeros does. The number
 * consists of the left-aligned digits and then the count of digits, which puts "1" before "10".
 *
 * @internal
 */
export const orderKey = (hash: number): number => {
  // This is the number of bits in the leading zero digits. The last digit stays, so that 0 is "0".
  const leading = Math.min(Math.clz32(hash) & ~3, 28)
  return ((hash << leading) >>> 0) * 16 + (8 - leading / 4)
}

const pointsOf = (node: string, replicas: number): Float64Array => {
  const points = new Float64Array(replicas)
  for (let i = 0; i < replicas; i++) points[i] = orderKey(crc32(i === 0 ? node : `${node}:${i}`))
  return points
}

/** With at most this many nodes, a point (less than 2^36) and its owner's index fit in one exact number. */
const packable = 2 ** 17

/**
 * Sorts the points, and returns them with the index of each one's owner. `unsorted` has `replicas` points for each
 * owner in turn. Of equal points, the first owner's comes first.
 */
const sorted = (unsorted: Float64Array, replicas: number): readonly [points: Float64Array, owners: Uint32Array] => {
  const owners = new Uint32Array(unsorted.length)
  if (unsorted.length > packable * replicas) {
    const order = owners.map((_, i) => i).sort((a, b) => unsorted[a]! - unsorted[b]! || a - b)
    return [unsorted.sort(), order.map((i) => Math.floor(i / replicas))]
  }
  // Without a comparison function, numbers are sorted several times as fast.
  const both = unsorted.map((point, i) => point * packable + Math.floor(i / replicas)).sort()
  return [both.map((one) => Math.floor(one / packable)), owners.map((_, i) => both[i]! % packable)]
}

/**
 * The index of the point a key belongs to, 0 in an empty ring. A key's version, a small entry that each write of the
 * key removes, must be on the same node, and so is hashed as the key itself.
 */
const locate = (points: Float64Array, key: string): number => {
  const hash = orderKey(crc32(KeyVersion.versionedKeyOf(key)))
  let low = 0
  let high = points.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (points[middle]! < hash) low = middle + 1
    else high = middle
  }
  return low === points.length ? 0 : low
}

/**
 * A ring of these nodes, each with `replicas` points (default 1). A duplicate node is dropped.
 *
 * Throws a `RangeError` when `replicas` is not a whole number of at least 1, or the points do not fit in memory.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (nodes: Iterable<string>, options?: { readonly replicas?: number | undefined }): Ring => {
  const replicas = options?.replicas ?? 1
  if (!Number.isSafeInteger(replicas) || replicas < 1) {
    throw new RangeError(`replicas is a whole number of at least 1, not ${replicas}`)
  }
  const addresses = Array.from(new Set(nodes))
  return allocating(addresses.length, replicas, () => {
    const unsorted = new Float64Array(addresses.length * replicas)
    addresses.forEach((node, i) => {
      unsorted.set(pointsOf(node, replicas), i * replicas)
    })
    return new RingImpl(replicas, addresses, ...sorted(unsorted, replicas))
  })
}

/** The points of a ring of that many nodes, and their owners, still to be filled in. */
const blank = (nodes: number, replicas: number): readonly [points: Float64Array, owners: Uint32Array] =>
  allocating(nodes, replicas, () => [new Float64Array(nodes * replicas), new Uint32Array(nodes * replicas)])

/**
 * Appends a node. Returns the same ring if it has the node. Takes linear time in the number of points.
 *
 * @category combining
 * @since 0.1.0
 */
export const add: {
  (node: string): (self: Ring) => Ring
  (self: Ring, node: string): Ring
} = Function.dual(2, (self: Ring, node: string): Ring => {
  if (self.addresses.includes(node)) return self
  const index = self.addresses.length
  const [points, owners] = blank(index + 1, self.replicas)
  const added = pointsOf(node, self.replicas).sort()
  for (let i = 0, before = 0; i < points.length; i++) {
    const next = i - before
    if (next === added.length || self.points[before]! <= added[next]!) {
      points[i] = self.points[before]!
      owners[i] = self.owners[before]!
      before++
    } else {
      points[i] = added[next]!
      owners[i] = index
    }
  }
  return new RingImpl(self.replicas, [...self.addresses, node], points, owners)
})

/**
 * Removes a node: its keys move to the next points, no other key moves. Returns the same ring if it does not have the
 * node. Takes linear time in the number of points.
 *
 * @category combining
 * @since 0.1.0
 */
export const remove: {
  (node: string): (self: Ring) => Ring
  (self: Ring, node: string): Ring
} = Function.dual(
  2,
  (self: Ring, node: string): Ring =>
    self.addresses.includes(node) ? filter(self, (address) => address !== node) : self
)

const filter = (self: Ring, keeps: (node: string) => boolean): Ring => {
  const addresses: Array<string> = []
  const positions = self.addresses.map((node) => (keeps(node) ? addresses.push(node) - 1 : -1))
  const [points, owners] = blank(addresses.length, self.replicas)
  for (let i = 0, kept = 0; i < self.points.length; i++) {
    const owner = positions[self.owners[i]!]!
    if (owner === -1) continue
    points[kept] = self.points[i]!
    owners[kept] = owner
    kept++
  }
  return new RingImpl(self.replicas, addresses, points, owners)
}

/**
 * A ring of the nodes that `keeps` accepts. Its points are copied only at its first use, because a client makes such a
 * ring whenever a node dies, and most of these rings are never used.
 *
 * @internal
 */
export const subset = (self: Ring, keeps: (node: string) => boolean): Ring => {
  let made: Ring | undefined
  const filtered = () => {
    made ??= filter(self, keeps)
    return made
  }
  return {
    [TypeId]: TypeId,
    pipe: self.pipe,
    replicas: self.replicas,
    get addresses() {
      return filtered().addresses
    },
    get points() {
      return filtered().points
    },
    get owners() {
      return filtered().owners
    }
  }
}

/**
 * The nodes, in the order in which they were added.
 *
 * @category functions
 * @since 0.1.0
 */
export const nodes = (self: Ring): ReadonlyArray<string> => self.addresses

/**
 * The node that holds the key, `undefined` in an empty ring. The same as {@link lookup}, without an allocation.
 *
 * @category functions
 * @since 0.1.0
 */
export const owner = (self: Ring, key: string): string | undefined =>
  self.points.length === 0 ? undefined : self.addresses[self.owners[locate(self.points, key)]!]

/**
 * Calls `pick` with the position in {@link nodes} of each of the key's owners, in their order, and returns the first
 * result that is not `undefined`. If `pick` skips dead nodes, that is the owner in a ring without them.
 *
 * @internal
 */
export const find = <A>(self: Ring, key: string, pick: (position: number) => A | undefined): A | undefined => {
  const { owners, points } = self
  const start = locate(points, key)
  for (let i = start; i < start + points.length; i++) {
    const found = pick(owners[i % points.length]!)
    if (found !== undefined) return found
  }
  return undefined
}

/**
 * The node that holds the key, none in an empty ring. Takes logarithmic time.
 *
 * @category functions
 * @since 0.1.0
 */
export const lookup: {
  (key: string): (self: Ring) => Option.Option<string>
  (self: Ring, key: string): Option.Option<string>
} = Function.dual(2, (self: Ring, key: string): Option.Option<string> => Option.fromNullishOr(owner(self, key)))

/**
 * All nodes in the order in which they would hold the key if those before them were removed; {@link owner} is the
 * first.
 *
 * @category functions
 * @since 0.1.0
 */
export const owners: {
  (key: string): (self: Ring) => ReadonlyArray<string>
  (self: Ring, key: string): ReadonlyArray<string>
} = Function.dual(2, (self: Ring, key: string): ReadonlyArray<string> => {
  const found = new Set<string>()
  const start = self.points.length === 0 ? 0 : locate(self.points, key)
  for (let i = 0; i < self.points.length && found.size < self.addresses.length; i++) {
    found.add(self.addresses[self.owners[(start + i) % self.points.length]!]!)
  }
  return Array.from(found)
})

/**
 * How many of the 2^32 hashes sort before or at `point`, which is a result of `orderKey`.
 *
 * @internal
 */
export const rank = (point: number): number => {
  const digits = point % 16
  const leftJustified = (point - digits) / 16
  if (leftJustified === 0) return 1
  // For each length from 1 to 8 digits, this counts the hashes of that length from the smallest (1, 10, 100, …) up to
  // the point's leading digits.
  let count = 1 - 0x11111111 + digits
  for (let bits = 0; bits < 32; bits += 4) count += leftJustified >>> bits
  return count
}

/**
 * The share of the hash space, from 0 to 1, that each node owns, in the order of {@link nodes}. The shares add up to 1;
 * with few replicas they differ widely.
 *
 * @category functions
 * @since 0.1.0
 */
export const shares = (self: Ring): ReadonlyMap<string, number> => {
  const space = 2 ** 32
  const hashes = new Float64Array(self.addresses.length)
  let before = self.points.length === 0 ? 0 : rank(self.points[self.points.length - 1]!) - space
  for (let i = 0; i < self.points.length; i++) {
    const reached = rank(self.points[i]!)
    hashes[self.owners[i]!]! += reached - before
    before = reached
  }
  return new Map(self.addresses.map((node, i) => [node, hashes[i]! / space]))
}
