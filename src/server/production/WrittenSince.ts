/**
 * Which keys were written since a snapshot, in a file beside it: a node that was killed leaves out their entries, which
 * may be old.
 *
 * A bit for each of eight million groups of keys. Only the first write to a group since the snapshot is a write to the
 * file, which the system keeps when the process is killed. If the machine stopped as well, nobody knows how much of the
 * file reached the disk: then all keys count as written. The same holds on a system that does not name its boots.
 */
import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import * as fs from "node:fs"
import { basename, dirname, join } from "node:path"
import type { WriteLog } from "../node/Fences.js"
import { KeyHash } from "../node/KeyHash.js"
import * as Folders from "./Folders.js"

const bits = 2 ** 23

/** Whether all keys were written, and whether a stamp was; the secret of the hash; the machine's boot. */
const header = { all: 0, stamp: 1, low: 8, high: 12, boot: 16 } as const
const headerBytes = 32
const size = headerBytes + bits / 8

/** The bits of `header.all`, which say why all keys count as written. */
const why = { flushed: 1, incomplete: 2 } as const

const bootIdBytes = headerBytes - header.boot

/**
 * Names the current boot of the machine. Where the system does not tell, as on macOS and Windows, each call gives
 * another name, so that no reader of any release takes an unknown boot for its own.
 */
const bootId = (): Buffer => {
  try {
    const text = fs.readFileSync("/proc/sys/kernel/random/boot_id", "latin1")
    const id = Buffer.from(text.replaceAll("-", "").trim(), "hex")
    // A sandbox may put an empty file or zeros in its place.
    return id.length === bootIdBytes && id.some((byte) => byte !== 0) ? id : randomBytes(bootIdBytes)
  } catch {
    return randomBytes(bootIdBytes)
  }
}

const pathOf = (snapshot: string, id: string): string => `${snapshot}.${id}.written`

const placeOf = (hash: KeyHash, key: Uint8Array, length: number) => {
  const group = hash.of(key, length) & (bits - 1)
  return { at: headerBytes + (group >>> 3), bit: 1 << (group & 7) }
}

const hashOf = (bytes: Buffer): KeyHash => new KeyHash(bytes.readInt32LE(header.low), bytes.readInt32LE(header.high))

/** The bytes of a file; one that is damaged, or from another boot of the machine, says that all keys were written. */
const contentOf = (path: string): Buffer | undefined => {
  let bytes: Buffer
  try {
    bytes = fs.readFileSync(path)
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined
    bytes = Buffer.alloc(0)
  }
  const isValid = bytes.length === size && bytes.subarray(header.boot, headerBytes).equals(bootId())
  if (isValid) return bytes
  const all = Buffer.alloc(size)
  all[header.all] = why.incomplete
  return all
}

/** Records the writes since a snapshot. Each is in the file before it is answered. */
export class WrittenSince implements WriteLog {
  private readonly path: string
  private readonly bytes: Buffer
  private readonly hash: KeyHash
  private readonly file: number

  /** Goes on with the file of a node that was killed. Throws if it cannot be written. */
  constructor(
    private readonly snapshot: string,
    readonly id: string
  ) {
    this.path = pathOf(snapshot, id)
    const found = contentOf(this.path)
    this.bytes = found ?? Buffer.alloc(size)
    if (found === undefined) randomBytes(8).copy(this.bytes, header.low)
    bootId().copy(this.bytes, header.boot)
    this.hash = hashOf(this.bytes)
    this.file = fs.openSync(this.path, found === undefined ? "wx+" : "r+", 0o600)
    // Takes its place on the disk, which may be full later.
    fs.writeSync(this.file, this.bytes, 0, size, 0)
  }

  written(key: Uint8Array, length: number): void {
    const { at, bit } = placeOf(this.hash, key, length)
    this.set(at, bit)
  }

  stamped(): void {
    this.set(header.stamp, 1)
  }

  allWritten(): void {
    this.set(header.all, why.flushed)
  }

  /** Makes the file survive a loss of power. Without it, its snapshot would count as that of a clean stop. */
  sync(): void {
    fs.fsyncSync(this.file)
    Folders.syncBlocking(dirname(this.path))
  }

  /** The snapshot was replaced, or holds all. */
  remove(): void {
    fs.closeSync(this.file)
    fs.rmSync(this.path, { force: true })
  }

  private set(at: number, bit: number): void {
    const byte = this.bytes[at] ?? 0
    if ((byte & bit) !== 0) return
    this.bytes[at] = byte | bit
    try {
      fs.writeSync(this.file, this.bytes, at, 1, at)
    } catch {
      // Without the record, the snapshot could bring back old values.
      fs.rmSync(this.snapshot, { force: true })
      Folders.syncBlocking(dirname(this.snapshot))
    }
  }
}

/** What a node that was killed had written since a snapshot. */
export interface Found {
  /** At least until then the node lived, in milliseconds since the epoch. */
  readonly until: number
  /** Whether a stamp was written, which may be lost. */
  readonly lostStamp: boolean
  /** Whether writes may be missing from the record, so that all keys count as written. */
  readonly isIncomplete: boolean
  readonly isWritten: (key: Uint8Array, length: number) => boolean
}

/** Undefined if there is no file, since the node ended by itself. */
export const read = (snapshot: string, id: string): Found | undefined => {
  const bytes = contentOf(pathOf(snapshot, id))
  if (bytes === undefined) return undefined
  const hash = hashOf(bytes)
  return {
    until: fs.statSync(pathOf(snapshot, id)).mtimeMs,
    lostStamp: bytes[header.stamp] !== 0 || bytes[header.all] !== 0,
    isIncomplete: ((bytes[header.all] ?? 0) & why.incomplete) !== 0,
    isWritten: (key, length) => {
      const { at, bit } = placeOf(hash, key, length)
      return bytes[header.all] !== 0 || ((bytes[at] ?? 0) & bit) !== 0
    }
  }
}

/** Removes the files of other snapshots, which were replaced. */
export const removeOthers = (snapshot: string, id: string): void => {
  const folder = dirname(snapshot)
  for (const name of fs.readdirSync(folder)) {
    const path = join(folder, name)
    const isOne = name.startsWith(`${basename(snapshot)}.`) && name.endsWith(".written")
    if (isOne && path !== pathOf(snapshot, id)) fs.rmSync(path, { force: true })
  }
}
