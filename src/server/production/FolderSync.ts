/**
 * Syncs a folder to disk, so that the creation, renaming or removal of its files survives a loss of power. Syncing a
 * file saves only its content.
 *
 * Windows and some file systems cannot sync a folder. They offer nothing better, so a failure is ignored.
 */
import { closeSync, fsyncSync, openSync } from "node:fs"
import { open } from "node:fs/promises"

export const sync = async (folder: string): Promise<void> => {
  try {
    const handle = await open(folder)
    await handle.sync().finally(() => handle.close())
  } catch {}
}

/** {@link sync} for a caller that must answer no request until it is done. */
export const syncBlocking = (folder: string): void => {
  try {
    const handle = openSync(folder, "r")
    try {
      fsyncSync(handle)
    } finally {
      closeSync(handle)
    }
  } catch {}
}
