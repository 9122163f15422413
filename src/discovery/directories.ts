import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Files, Paths } from "./Files.js"

/** As many links as Linux follows in a path. */
const mostLinks = 40

/** A directory, and what tells it from another one that takes its place. */
export interface Directory {
  readonly path: string
  readonly id: string
}

/**
 * The directories in which something can replace the file at a path: the one that holds it, and that of each symbolic
 * link on the way there, of which any part of the path may be one. None of them has a link in its own path.
 */
export const directoriesOf = Effect.fnUntraced(function* (
  fs: Files,
  path: Paths,
  file: string
): Effect.fn.Return<ReadonlyArray<Directory>> {
  const found = new Set<string>()
  const partsOf = (place: string) => place.slice(path.parse(place).root.length).split(path.sep)
  const start = path.resolve(file)
  let at = path.parse(start).root
  let rest = partsOf(start)
  for (let links = 0; rest.length > 0; ) {
    const [part = "", ...others] = rest
    const next = path.join(at, part)
    const target = links < mostLinks ? yield* Effect.option(fs.readLink(next)) : Option.none()
    if (Option.isSome(target)) {
      links++
      found.add(at)
      const place = path.resolve(at, target.value)
      at = path.parse(place).root
      rest = [...partsOf(place), ...others]
    } else {
      if (others.length === 0) found.add(at)
      at = next
      rest = others
    }
  }
  return yield* Effect.forEach(found, (directory) =>
    Effect.map(Effect.option(fs.stat(directory)), (info) => ({
      path: directory,
      id: `${directory} ${Option.match(info, { onNone: () => "", onSome: ({ dev, ino }) => `${dev} ${Option.getOrElse(ino, () => 0)}` })}`
    }))
  )
})
