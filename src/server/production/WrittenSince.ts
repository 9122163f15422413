/**
 * Records which keys were written since a snapshot, in a file beside it. A node that restarts after it was killed does
 * not restore the entries of those keys, since they may be outdated.
 *
 * Keys are hashed into eight million groups, and the file has a bit for each. Only the first write to a group since the
 * snapshot causes a write to the file, which the system keeps when the process is killed. If the machine stopped as
 * well, nobody knows how much of the file reached the disk, so all keys count as written. The same holds on a system
 * that has no boot id, by which a reboot is detected.
 */
import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import * as fs from "node:fs"
import { basename, dirname, join } from "node:path"
import type { WriteLog } from "../node/Fences.ts"
import { KeyHash } from "../node/KeyHash.ts"
import { isTagVersion } from "../node/StoredTagVersions.ts"
import * as FolderSync from "./FolderSync.ts"
import * as SnapshotFile from "./SnapshotFile.ts"

const bits = 2 ** 23

const decoder = new TextDecoder()

/**
 * The offsets of the header's fields: whether all keys were written, whether a tag version was (the small entry that
 * records a tag's expiry), the node's {@link SavedHandoff}, the two halves of the hash's secret, and the id of the
 * machine's boot.
 */
const header = { all: 0, tagVersion: 1, handoff: 2, low: 8, high: 12, boot: 16 } as const
const headerBytes = 32
const size = headerBytes + bits / 8

/** The bits of `header.all`, which say why all keys count as written. */
const allWrittenReason = { flushed: 1, incomplete: 2 } as const

/**
 * The part of the node's hinted-handoff state that is saved in this file, so that it survives a crash. A **hint** is a
 * key that the node has written in the place of an unreachable node, which has yet to learn of that.
 *
 * COMPAT(0.1.0, data): The records of that release have zeros here, which must promise nothing.
 */
interface SavedHandoff {
  /**
   * The time from which the node may have missed writes, in milliseconds since the epoch; undefined if it has missed
   * none.
   */
  readonly behindSince: number | undefined
  /** Whether the snapshot has all the node's hints, because the node has taken no write for another node since. */
  readonly hasAllHints: boolean
}

/**
 * The size of `SavedHandoff` in the file. It is stored as one number, whose lowest bit is `hasAllHints` and whose other
 * bits are `behindSince + 1`.
 */
const handoffBytes = header.low - header.handoff

const handoffOf = (bytes: Buffer): SavedHandoff => {
  const number = bytes.readUIntLE(header.handoff, handoffBytes)
  return { behindSince: number < 2 ? undefined : Math.floor(number / 2) - 1, hasAllHints: number % 2 === 1 }
}

const putHandoff = (bytes: Buffer, { behindSince, hasAllHints }: SavedHandoff): void => {
  const time = behindSince === undefined ? 0 : Math.min(Math.max(Math.floor(behindSince), 0) + 1, 2 ** 46)
  bytes.writeUIntLE(2 * time + Number(hasAllHints), header.handoff, handoffBytes)
}

const bootIdBytes = headerBytes - header.boot

/**
 * Returns the id of the machine's current boot. Where the system has none, as on macOS and Windows, each call returns a
 * new random id, so that no reader of any release takes an unknown boot for the current one.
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

const bitOf = (hash: KeyHash, key: Uint8Array, length: number) => {
  const group = hash.of(key, length) & (bits - 1)
  return { at: headerBytes + (group >>> 3), bit: 1 << (group & 7) }
}

const hashOf = (bytes: Buffer): KeyHash => new KeyHash(bytes.readInt32LE(header.low), bytes.readInt32LE(header.high))

/**
 * Reads the file that records the writes; undefined if there is none. If it is damaged, or from another boot of the
 * machine, the result says that all keys were written.
 */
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
  all[header.all] = allWrittenReason.incomplete
  return all
}

/** Records the keys that are written after a snapshot. Each write is in the file before its request is answered. */
export class WrittenSince implements WriteLog {
  private readonly snapshot: string
  readonly id: string
  private readonly path: string
  private readonly bytes: Buffer
  private readonly hash: KeyHash
  private readonly file: number
  private handoff: SavedHandoff

  /** Creates the record's file, or continues the file that a killed node has left. Throws if it cannot be written. */
  constructor(snapshot: string, id: string, behindSince?: number) {
    this.snapshot = snapshot
    this.id = id
    this.path = pathOf(snapshot, id)
    const found = contentOf(this.path)
    this.bytes = found ?? Buffer.alloc(size)
    if (found === undefined) randomBytes(8).copy(this.bytes, header.low)
    this.handoff = { behindSince, hasAllHints: found === undefined || handoffOf(found).hasAllHints }
    putHandoff(this.bytes, this.handoff)
    bootId().copy(this.bytes, header.boot)
    this.hash = hashOf(this.bytes)
    this.file = fs.openSync(this.path, found === undefined ? "wx+" : "r+", 0o600)
    try {
      // The whole file is written now to reserve its space, since the disk may be full later.
      if (fs.writeSync(this.file, this.bytes, 0, size, 0) < size) throw new Error("the disk has no room left")
    } catch (error) {
      fs.closeSync(this.file)
      // The record of a run that was killed must stay as long as its snapshot does.
      if (found === undefined) fs.rmSync(this.path, { force: true })
      throw error
    }
  }

  written(key: Uint8Array, length: number): void {
    const { at, bit } = bitOf(this.hash, key, length)
    this.set(at, bit)
  }

  tagVersionChanged(): void {
    this.set(header.tagVersion, 1)
  }

  allWritten(): void {
    this.set(header.all, allWrittenReason.flushed)
  }

  hinted(): void {
    if (this.handoff.hasAllHints) this.saveHandoff({ ...this.handoff, hasAllHints: false })
  }

  behind(behindSince: number | undefined): void {
    if (behindSince !== this.handoff.behindSince) this.saveHandoff({ ...this.handoff, behindSince })
  }

  /**
   * Syncs the file to disk, so that it survives a loss of power. If the file were lost, its snapshot would count as
   * that of a clean stop.
   */
  sync(): void {
    fs.fsyncSync(this.file)
    FolderSync.syncBlocking(dirname(this.path))
  }

  /**
   * Removes the record, because its snapshot was replaced or has all writes. `isLast` says that the node takes no more
   * writes.
   */
  remove(isLast = true): void {
    try {
      fs.rmSync(this.path, { force: true })
      // If the folder was renamed, the file could not be removed by its path. It stays beside its snapshot and misses
      // all further writes, so it is emptied: an empty file says that all keys were written.
      if (!isLast && fs.fstatSync(this.file).nlink > 0) fs.ftruncateSync(this.file)
    } finally {
      fs.closeSync(this.file)
    }
  }

  private set(at: number, bit: number): void {
    const byte = this.bytes[at] ?? 0
    if ((byte & bit) !== 0) return
    this.save(at, Buffer.of(byte | bit))
  }

  private saveHandoff(handoff: SavedHandoff): void {
    const next = Buffer.alloc(headerBytes)
    putHandoff(next, handoff)
    this.save(header.handoff, next.subarray(header.handoff, header.low))
    this.handoff = handoff
  }

  /**
   * Writes `changed` to the file at the offset `at`. If that fails, the snapshot is removed. If that fails too, this
   * throws and leaves the copy in memory unchanged, so that the next write tries again.
   */
  private save(at: number, changed: Buffer): void {
    try {
      fs.writeSync(this.file, changed, 0, changed.length, at)
    } catch {
      // Without the record, the snapshot could bring back old values.
      SnapshotFile.discard(this.snapshot)
    }
    this.bytes.set(changed, at)
  }
}

/** What a node that was killed had written since its last snapshot. */
export interface Found {
  /** The node knew of all writes to its keys at least until this time, in milliseconds since the epoch. */
  readonly until: number
  /** Whether the snapshot has a hint for every write that the node has taken in the place of another node. */
  readonly hasAllHints: boolean
  /** Whether a tag version was written, which may be lost. */
  readonly lostTagVersion: boolean
  /** Whether writes may be missing from the record, so that all keys count as written. */
  readonly isIncomplete: boolean
  readonly isWritten: (key: Uint8Array, length: number) => boolean
}

/** The result is undefined if there is no file, as after a clean stop. */
export const read = (snapshot: string, id: string): Found | undefined => {
  const bytes = contentOf(pathOf(snapshot, id))
  if (bytes === undefined) return undefined
  const hash = hashOf(bytes)
  const { behindSince, hasAllHints } = handoffOf(bytes)
  const lostTagVersion = bytes[header.tagVersion] !== 0 || bytes[header.all] !== 0
  return {
    until: behindSince ?? fs.statSync(pathOf(snapshot, id)).mtimeMs,
    hasAllHints,
    lostTagVersion,
    isIncomplete: ((bytes[header.all] ?? 0) & allWrittenReason.incomplete) !== 0,
    isWritten: (key, length) => {
      const { at, bit } = bitOf(hash, key, length)
      if (bytes[header.all] === 0 && ((bytes[at] ?? 0) & bit) === 0) return false
      // If no tag version was written, a version whose bit is set only shares that bit with another key. It is kept,
      // because without it the entries that it invalidated would be valid again.
      return lostTagVersion || !isTagVersion(decoder.decode(key.subarray(0, length)))
    }
  }
}

/** Removes the `.written` files of all snapshots but the one with this `id`, since those snapshots were replaced. */
export const removeOthers = (snapshot: string, id: string): void => {
  const folder = dirname(snapshot)
  for (const name of fs.readdirSync(folder)) {
    const path = join(folder, name)
    const isRecordFile = name.startsWith(`${basename(snapshot)}.`) && name.endsWith(".written")
    if (isRecordFile && path !== pathOf(snapshot, id)) fs.rmSync(path, { force: true })
  }
}
