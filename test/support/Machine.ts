/** The machine as a node's files see it: a boot id that a test chooses, and a disk that has only what was synced. */
import { randomUUID } from "node:crypto"
import fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { tmpdir } from "node:os"
import { join } from "node:path"

export interface Machine {
  /** The content of the system's file; undefined if there is no such file. */
  bootId: string | undefined
  /** Begins another boot. Returns a copy of the folder as it was when it was last synced. */
  readonly losePower: (folder: string) => string
  /** Ends the simulation, which changes `node:fs` for the whole process. */
  readonly restore: () => void
}

export const simulate = (): Machine => {
  const { fsyncSync, openSync, readFileSync } = fs
  const { open } = fs.promises
  const paths = new Map<number, string>()
  const disk = new Map<string, string>()
  const newFolder = () => fs.mkdtempSync(join(tmpdir(), "ghostdb-"))

  const synced = (path: string | undefined) => {
    if (path === undefined || !fs.statSync(path).isDirectory()) return
    const copy = newFolder()
    for (const file of fs.readdirSync(path, { withFileTypes: true })) {
      if (file.isFile()) fs.copyFileSync(join(path, file.name), join(copy, file.name))
    }
    disk.set(path, copy)
  }

  const machine: Machine = {
    bootId: `${randomUUID()}\n`,
    losePower: (folder) => {
      machine.bootId = `${randomUUID()}\n`
      return disk.get(folder) ?? newFolder()
    },
    restore: () => {
      Object.assign(fs, { fsyncSync, openSync, readFileSync })
      Object.assign(fs.promises, { open })
      syncBuiltinESMExports()
    }
  }

  Object.assign(fs, {
    readFileSync: (...args: Parameters<typeof readFileSync>) => {
      if (args[0] !== "/proc/sys/kernel/random/boot_id") return readFileSync(...args)
      return machine.bootId ?? readFileSync(join(newFolder(), "boot_id"))
    },
    openSync: (...args: Parameters<typeof openSync>) => {
      const file = openSync(...args)
      paths.set(file, String(args[0]))
      return file
    },
    fsyncSync: (file: number) => synced(paths.get(file))
  })
  Object.assign(fs.promises, {
    open: async (...args: Parameters<typeof open>) =>
      Object.assign(await open(...args), { sync: async () => synced(String(args[0])) })
  })
  syncBuiltinESMExports()
  return machine
}
