/** Makes a failing program smaller, by leaving out whatever its failure does not need. */

export type Path = ReadonlyArray<string>

/** Whether a program cannot do without this member of the part at that path. */
export type IsNeeded = (path: Path, parent: object, name: string) => boolean

/** The paths of all parts that may be left out: the outer ones first, and the last of a list before the first. */
const removable = (program: object, isNeeded: IsNeeded): ReadonlyArray<Path> => {
  const found: Array<Path> = []
  let level: Array<readonly [Path, object]> = [[[], program]]
  while (level.length > 0) {
    level = level.flatMap(([path, parent]) =>
      Object.entries(parent)
        .reverse()
        .flatMap(([name, child]): Array<readonly [Path, object]> => {
          if (!isNeeded(path, parent, name)) found.push([...path, name])
          return typeof child === "object" && child !== null ? [[[...path, name], child]] : []
        })
    )
  }
  return found
}

const without = (value: object, [name = "", ...rest]: Path): object => {
  const members = Object.entries(value).flatMap(([key, child]) =>
    key !== name ? [[key, child]] : rest.length === 0 ? [] : [[key, without(child, rest)]]
  )
  return Array.isArray(value) ? members.map(([, child]) => child) : Object.fromEntries(members)
}

export class Shrinker<Program extends { readonly steps: ReadonlyArray<unknown> }> {
  /** The smallest program that was found to fail. */
  best: Program
  private readonly fails: (program: Program) => Promise<boolean>
  private runsLeft: number

  constructor(best: Program, fails: (program: Program) => Promise<boolean>, runsLeft: number) {
    this.best = best
    this.fails = fails
    this.runsLeft = runsLeft
  }

  async attempt(smaller: Program): Promise<boolean> {
    const isFailing = --this.runsLeft > 0 && (await this.fails(smaller))
    if (isFailing) this.best = smaller
    return isFailing
  }

  /** Leaves out half of the steps, then quarters, and so on. */
  async cutSteps(): Promise<void> {
    for (let size = this.best.steps.length >> 1; size > 1; size >>= 1) {
      for (let end = this.best.steps.length; end >= size; end -= size)
        await this.attempt({ ...this.best, steps: this.best.steps.toSpliced(end - size, size) })
    }
  }

  /** Tries once to leave out each part. */
  async cutParts(isNeeded: IsNeeded): Promise<void> {
    for (let at = 0, paths = removable(this.best, isNeeded); at < paths.length;) {
      // A program without a part that it does not need is a program.
      if (await this.attempt(without(this.best, paths[at]!) as Program)) paths = removable(this.best, isNeeded)
      else at++
    }
  }
}
