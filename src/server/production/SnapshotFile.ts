/**
 * Writes a node's entries to a snapshot file, and restores them from it. A new snapshot is written to a temporary file,
 * in slices between which requests are answered, and then replaces the old one.
 *
 * After `magic` and `version` come blocks, each with its length, a CRC-32 and its kind. The block `about` has metadata
 * as JSON, the blocks `entries` have the records that `Block.add` writes, and the block `end` has their number.
 * `client/protocol/README.md` describes the format.
 */

import { Buffer } from "node:buffer"
import { randomUUID } from "node:crypto"
import { closeSync, constants, fsyncSync, openSync, unlinkSync } from "node:fs"
import * as fs from "node:fs/promises"
import { basename, dirname, join } from "node:path"
import { setImmediate as turn } from "node:timers/promises"
import { crc32 } from "node:zlib"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { Dialect } from "../../core/model/Dialect.ts"
import * as FolderSync from "./FolderSync.ts"
import type { OffHeapKeyspace, PackedEntry } from "./OffHeapKeyspace.ts"
import * as SnapshotOrigin from "./SnapshotOrigin.ts"

const magic = Buffer.from("GDBSNAP")

const version = 1

const blockHeaderBytes = 8

const recordHeaderBytes = 20

/** The kinds of blocks, by their first byte. A reader skips those that it does not know. */
const kinds = { about: 1, entries: 2, end: 3 } as const

/** A block ends once it has this many bytes. */
const fullBlock = 1024 * 1024

/** For how many milliseconds entries are copied into a snapshot before the event loop gets a turn. */
const sliceMillis = 2

/** How many buckets are read between two looks at the clock. */
const bucketsAtOnce = 64

export interface Restored {
  /** How many entries were restored. Expired entries, and entries for which there is no room, do not count. */
  readonly entries: number
  /** How many entries {@link Reading.outdatedKeysOf} has left out. */
  readonly outdated: number
  /** How many entries were lost because of the {@link problem}; undefined if the readable part does not tell. */
  readonly unread: number | undefined
  /** Why some or all of the file could not be used, in plain words. */
  readonly problem: string | undefined
  /** The names of the nodes that were configured with this snapshot file. The first one wrote it. */
  readonly nodes: ReadonlyArray<string>
  /**
   * No entry of a `restored` file, a copy that has replaced the original, is used, because it lacks all later writes.
   */
  readonly origin: SnapshotOrigin.Verdict
}

export interface Written {
  readonly entries: number
  readonly bytes: number
}

export interface WriteOptions {
  /** The time limit for writing the snapshot. Default: none. */
  readonly limit?: Duration.Duration
  /** The node names to save in the file, the writer's first: see {@link Restored.nodes}. */
  readonly nodes?: ReadonlyArray<string>
  /** Further metadata to save in the file's first block. */
  readonly about?: object
}

/** Names the format in which a dialect stores values: JSON in `v2` and `raft`, and JSON inside a string in `v1`. */
const valuesOf = (dialect: Dialect): string => (dialect === "v1" ? "v1" : "json")

/** A buffer in which one block of the file is built. It grows as needed. */
class Block {
  private bytes = Buffer.allocUnsafeSlow(fullBlock + 64 * 1024)
  length = 0

  start(kind: number): void {
    this.length = blockHeaderBytes
    this.bytes[this.length++] = kind
  }

  add({ content, expiresAt, keyLength, usedAt }: PackedEntry): void {
    this.reserve(recordHeaderBytes + content.length)
    const { bytes, length } = this
    bytes.writeUInt32LE(keyLength, length)
    bytes.writeUInt32LE(content.length - keyLength, length + 4)
    bytes.writeDoubleLE(expiresAt, length + 8)
    bytes.writeUInt32LE(usedAt, length + 16)
    bytes.set(content, length + recordHeaderBytes)
    this.length += recordHeaderBytes + content.length
  }

  addText(text: string): void {
    this.reserve(3 * text.length)
    this.length += this.bytes.write(text, this.length)
  }

  /** The block with its length and checksum. */
  finish(): Buffer {
    const content = this.bytes.subarray(blockHeaderBytes, this.length)
    this.bytes.writeUInt32LE(content.length, 0)
    this.bytes.writeUInt32LE(crc32(content), 4)
    return this.bytes.subarray(0, this.length)
  }

  private reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return
    const larger = Buffer.allocUnsafeSlow(2 * (this.length + bytes))
    larger.set(this.bytes.subarray(0, this.length))
    this.bytes = larger
  }
}

interface Writing extends Required<WriteOptions> {
  readonly entries: OffHeapKeyspace
  readonly dialect: Dialect
  readonly signal: AbortSignal
}

const writeAll = async (
  file: fs.FileHandle,
  { about, dialect, entries, limit, nodes, signal }: Writing
): Promise<Written> => {
  const end = performance.now() + Duration.toMillis(limit)
  const block = new Block()
  const write = async () => {
    signal.throwIfAborted()
    if (performance.now() >= end) throw new Error(`it takes longer than ${Duration.toSeconds(limit)} seconds`)
    await file.writeFile(block.finish())
  }
  await file.writeFile(Buffer.concat([magic, Buffer.of(version)]))
  block.start(kinds.about)
  block.addText(JSON.stringify({ ...about, values: valuesOf(dialect), nodes, entries: entries.length }))
  await write()
  let count = 0
  const add = (entry: PackedEntry) => {
    block.add(entry)
    count++
  }
  block.start(kinds.entries)
  let sliceStart = performance.now()
  for (let bucket = 0; bucket < entries.bucketCount; bucket++) {
    entries.forBucket(bucket, add)
    if (block.length >= fullBlock) {
      await write()
      block.start(kinds.entries)
    } else if (bucket % bucketsAtOnce !== 0 || performance.now() - sliceStart < sliceMillis) continue
    else await turn()
    sliceStart = performance.now()
  }
  await write()
  block.start(kinds.end)
  block.addText(JSON.stringify({ entries: count }))
  await write()
  await file.sync()
  return { entries: count, bytes: (await file.stat()).size }
}

const replace = async (path: string, writing: Writing): Promise<Written> => {
  // The temporary file is readable only by its owner. Its name is random, so that nobody else can put something at that
  // path first.
  const unfinished = `${path}.${randomUUID()}.tmp`
  const file = await fs.open(unfinished, "wx", 0o600)
  try {
    try {
      const origin = SnapshotOrigin.of(path, await file.stat())
      const written = await writeAll(file, { ...writing, about: { ...writing.about, origin } })
      await file.close()
      // A snapshot without a `WrittenSince` file, its record of later writes, counts as that of a clean stop. So the
      // new snapshot's record must be on disk before the rename, and the rename must be on disk before the caller
      // removes the old snapshot's record.
      await FolderSync.sync(dirname(path))
      await fs.rename(unfinished, path)
      await FolderSync.sync(dirname(path))
      return written
    } finally {
      await file.close()
    }
  } catch (error) {
    await fs.rm(unfinished, { force: true })
    throw error
  }
}

/**
 * Writes a snapshot of the entries, and replaces the file at `path` atomically. After an error, or if the time limit is
 * exceeded, the old snapshot stays. After an interruption, the file is either the old snapshot or the new one.
 */
export const write = (
  path: string,
  entries: OffHeapKeyspace,
  dialect: Dialect,
  { about = {}, limit = Duration.infinity, nodes = [] }: WriteOptions = {}
): Effect.Effect<Written, unknown> =>
  Effect.callback((resume) => {
    const controller = new AbortController()
    const done = replace(path, { about, entries, dialect, limit, nodes, signal: controller.signal }).then(
      (written) => resume(Effect.succeed(written)),
      (error: unknown) => resume(Effect.fail(error))
    )
    return Effect.promise(() => {
      controller.abort()
      return done
    })
  })

interface Counts {
  read: number
  outdated: number
}

const restoreBlock = (content: Buffer, { entries, now }: Reading, isOutdated: Outdated, counts: Counts): void => {
  for (let at = 1; at < content.length;) {
    const keyLength = content.readUInt32LE(at)
    const end = at + recordHeaderBytes + keyLength + content.readUInt32LE(at + 4)
    const expiresAt = content.readDoubleLE(at + 8)
    if (expiresAt > now) {
      const record = content.subarray(at + recordHeaderBytes, end)
      if (isOutdated(record, keyLength)) counts.outdated++
      else entries.restore({ content: record, keyLength, expiresAt, usedAt: content.readUInt32LE(at + 16) })
    }
    counts.read++
    at = end
  }
}

export interface Reading {
  readonly entries: OffHeapKeyspace
  readonly dialect: Dialect
  readonly now: number
  /**
   * The name of the node that reads. It restores nothing from a file whose writer lists this name among the other
   * nodes.
   */
  readonly node?: string
  /** Is called with the metadata of the file's first block. Returns a test for the keys that are not to be restored. */
  readonly outdatedKeysOf?: (about: Readonly<Record<string, unknown>>) => Outdated | undefined
}

/** Whether an entry is outdated. Its key is the first `length` bytes of `key`. */
type Outdated = (key: Uint8Array, length: number) => boolean

const readAll = async (path: string, file: fs.FileHandle, reading: Reading): Promise<Restored> => {
  const { outdatedKeysOf, dialect, entries, node = "" } = reading
  const stat = await file.stat()
  let nodes: ReadonlyArray<string> = []
  let origin: SnapshotOrigin.Verdict = "unsuspected"
  const counts: Counts = { read: 0, outdated: 0 }
  /**
   * The number of entries in the file. The last block has the exact number, and the first has an estimate in case the
   * end is lost.
   */
  let total: unknown
  const result = (problem?: string): Restored => {
    const unread = typeof total === "number" ? Math.max(0, total - counts.read) : undefined
    return { entries: entries.length, outdated: counts.outdated, unread, problem, nodes, origin }
  }
  if (!stat.isFile()) return result("it is not a file")
  let memory = Buffer.alloc(0)
  /**
   * Reads the next `length` bytes into a reused buffer, so the result is valid until the next call. Allocating a buffer
   * for each block would cost more than reading it.
   */
  const read = async (length: number): Promise<Buffer> => {
    if (memory.length < length) memory = Buffer.allocUnsafeSlow(length + 64 * 1024)
    let done = 0
    while (done < length) {
      const { bytesRead } = await file.read(memory, done, length - done)
      if (bytesRead === 0) break
      done += bytesRead
    }
    return memory.subarray(0, done)
  }
  const start = await read(magic.length + 1)
  const found = start[magic.length]
  if (found === undefined || !start.subarray(0, magic.length).equals(magic)) {
    return result("it is not a snapshot")
  }
  if (found !== version) return result(`it has format ${found}, and this release reads ${version}`)
  let damaged = 0
  /**
   * Tells which entries to leave out. It stays undefined, and no entry is restored, until the first block has said
   * which node wrote the file and which record of later writes applies to it.
   */
  let isOutdated: Outdated | undefined
  let isOtherDialect = false
  for (let at = start.length; ;) {
    const header = await read(blockHeaderBytes)
    const [length, checksum] =
      header.length === blockHeaderBytes ? [header.readUInt32LE(0), header.readUInt32LE(4)] : [0, 0]
    at += blockHeaderBytes + length
    if (length === 0 || at > stat.size) return result("its end is missing")
    const content = await read(length)
    if (crc32(content) !== checksum) damaged++
    else if (content[0] === kinds.about) {
      const about = JSON.parse(content.toString("utf8", 1))
      if (Array.isArray(about.nodes)) nodes = about.nodes.map(String)
      if (nodes.indexOf(node) > 0) return result(`it has the entries of another node, ${nodes[0]}`)
      total = about.entries
      origin = SnapshotOrigin.judge(about.origin, path, stat)
      if (origin === "restored") return result("it was restored from a copy, which lacks all later writes")
      isOtherDialect = about.values !== valuesOf(dialect)
      if (!isOtherDialect) isOutdated = outdatedKeysOf?.(about) ?? (() => false)
    } else if (content[0] === kinds.entries) {
      if (isOutdated !== undefined) restoreBlock(content, reading, isOutdated, counts)
    } else if (content[0] === kinds.end) {
      total = JSON.parse(content.toString("utf8", 1)).entries
      if (isOtherDialect) return result(`its values are not those of ${dialect}`)
      return result(damaged === 0 ? undefined : `${damaged} of its blocks are damaged`)
    }
  }
}

/** Restores the unexpired entries from the undamaged blocks of a snapshot. Returns undefined if there is no file. */
export const read = (path: string, reading: Reading): Effect.Effect<Restored | undefined> =>
  Effect.promise(async () => {
    const { entries } = reading
    let file: fs.FileHandle | undefined
    try {
      // Without `O_NONBLOCK`, opening a named pipe would wait for a writer.
      file = await fs.open(path, constants.O_RDONLY | constants.O_NONBLOCK)
      return await readAll(path, file, reading)
    } catch (error) {
      if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined
      const problem = error instanceof Error ? error.message : String(error)
      return { entries: entries.length, outdated: 0, unread: undefined, problem, nodes: [], origin: "unsuspected" }
    } finally {
      entries.sortByUse()
      await file?.close()
    }
  })

/**
 * Makes sure that no later run reads the file. Where its folder cannot be written, the file is emptied instead of
 * removed. Throws if neither is possible.
 */
export const discard = (path: string): void => {
  try {
    unlinkSync(path)
    FolderSync.syncBlocking(dirname(path))
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return
    const file = openSync(path, constants.O_WRONLY | constants.O_TRUNC | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    try {
      fsyncSync(file)
    } finally {
      closeSync(file)
    }
  }
}

/** Removes the temporary files of a node that was killed while it wrote a snapshot. */
export const removeUnfinished = async (path: string): Promise<void> => {
  const folder = dirname(path)
  const files = await fs.readdir(folder, { withFileTypes: true }).catch(() => [])
  const left = files.filter(
    (file) => file.isFile() && file.name.startsWith(`${basename(path)}.`) && file.name.endsWith(".tmp")
  )
  await Promise.allSettled(left.map(({ name }) => fs.rm(join(folder, name))))
}

/**
 * Keeps a file that was not read whole as `<path>.unread`, so that it stays when the next snapshot replaces it. It
 * makes a hard link, or renames the file where hard links are not supported or are only for the file's owner. Returns
 * the new path, or undefined if that fails.
 */
export const keep = (path: string): Effect.Effect<string | undefined> =>
  Effect.promise(async () => {
    const kept = `${path}.unread`
    try {
      await fs.rm(kept, { force: true })
      await fs.link(path, kept).catch(() => fs.rename(path, kept))
      return kept
    } catch {
      return undefined
    }
  })
