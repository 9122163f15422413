/** Finds the directories that must be watched to notice a change of a nodes file. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Files, Paths } from "./Files.ts"

/** As many links as Linux follows in a path. */
const maxLinks = 40

/** A directory to watch. Its `id` changes if another directory replaces it. */
export interface Directory {
  readonly path: string
  readonly id: string
  /** Whether a change of this path can change the nodes file. A change of a log or a database beside it cannot. */
  readonly matters: (changed: string) => boolean
}

/** Normalizes a file name, since some file systems report another case or normal form than the one that opens it. */
const folded = (name: string): string => name.normalize().toLowerCase()

/**
 * The directories in which a change can replace `file`: the directory that holds the file, and the directory of each
 * symbolic link on the way to it. Any part of the path may be a link. The returned paths contain no links.
 */
export const directoriesOf = Effect.fnUntraced(function* (
  fs: Files,
  path: Paths,
  file: string
): Effect.fn.Return<ReadonlyArray<Directory>> {
  const directories = new Set<string>()
  /** Each name on the way to the file, with the directory that has it. */
  const steps: Array<readonly [directory: string, name: string]> = []
  const partsOf = (place: string) => place.slice(path.parse(place).root.length).split(path.sep)
  const start = path.resolve(file)
  let current = path.parse(start).root
  let rest = partsOf(start)
  for (let links = 0; rest.length > 0;) {
    const [part = "", ...others] = rest
    const next = path.join(current, part)
    steps.push([current, part])
    const target = links < maxLinks ? yield* Effect.option(fs.readLink(next)) : Option.none()
    if (Option.isSome(target)) {
      links++
      directories.add(current)
      const place = path.resolve(current, target.value)
      current = path.parse(place).root
      rest = [...partsOf(place), ...others]
    } else {
      if (others.length === 0) directories.add(current)
      current = next
      rest = others
    }
  }
  const nameOf = (place: string) => folded(path.parse(place).base)
  return yield* Effect.forEach(directories, (directory) => {
    const onTheWay = steps.flatMap(([at, name]) => (at === directory ? [folded(name)] : []))
    // The event of a directory that is moved or removed has its own name, or none.
    const names = new Set([...onTheWay, nameOf(directory), "", "."])
    return Effect.map(Effect.option(fs.stat(directory)), (info) => ({
      path: directory,
      matters: (changed: string) => names.has(nameOf(changed)),
      id: `${directory} ${onTheWay.join("/")} ${Option.match(info, { onNone: () => "", onSome: ({ dev, ino }) => `${dev} ${Option.getOrElse(ino, () => 0)}` })}`
    }))
  })
})
