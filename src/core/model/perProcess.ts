import { release } from "./release.ts"

/**
 * Returns a value that all copies of this release in a process share, and makes it at first use. A bundler may load two
 * copies, as Next.js does, and a hot reload loads another. Other releases have their own, whose shapes may differ.
 */
export const perProcess = <A>(name: string, make: () => A): A => {
  const id = Symbol.for(`effect-ghostdb/${release}/${name}`)
  if (!Reflect.has(globalThis, id)) Reflect.set(globalThis, id, make())
  // The cast is safe because only the line above writes this global.
  return Reflect.get(globalThis, id) as A
}

/** Keeps one value for each owner, such as a client, which all copies share. */
export const perOwner = <Owner extends object, A>(name: string, make: () => A): ((owner: Owner) => A) => {
  const values = perProcess(name, () => new WeakMap<Owner, A>())
  return (owner) => {
    let value = values.get(owner)
    if (value === undefined) {
      value = make()
      values.set(owner, value)
    }
    return value
  }
}
