/**
 * Makes the names in a folder survive a loss of power. Syncing a file does not do that for its name.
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
