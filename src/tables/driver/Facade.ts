/**
 * A proxy that stands in for a database driver's pool or client, with some methods replaced by hooks that see the
 * application's statements. The object itself stays as it is, for the cache's own queries.
 */

export type Members = Record<PropertyKey, unknown>

/**
 * Makes the proxy, in which `members` take the place of the target's own members. `apply` is the trap for calls if
 * the target is a function. A test's spy that replaces one of the `members` changes only the proxy. If it changed the
 * driver, the spy and the hook would call each other for ever.
 */
export const make = <A extends object>(
  target: A,
  members: Members,
  apply?: (target: A, self: unknown, parts: Array<unknown>) => unknown
): A => {
  const isReplaced = (key: PropertyKey) => Object.hasOwn(members, key) && key in target
  const originals = { ...members }
  const proxy: A = new Proxy(target, {
    ...(apply && { apply }),
    get: (_, key) => {
      if (isReplaced(key)) return members[key]
      const member: unknown = Reflect.get(target, key)
      const isMethod = typeof member === "function" && key !== "constructor" && !Object.hasOwn(target, key)
      // If the target is a function, its methods stay unbound, so that `call` and `apply` go through the proxy.
      if (!isMethod || apply !== undefined) return member
      // A method runs on the target, since it may use private fields, which a proxy lacks. If it returns the target,
      // the caller gets the proxy instead.
      return (...parts: Array<unknown>) => {
        const result: unknown = Reflect.apply(member, target, parts)
        return result === target ? proxy : result
      }
    },
    set: (_, key, value) => Reflect.set(isReplaced(key) ? members : target, key, value),
    // A program removes its own replacement of a method in this way, which leaves the method of the class.
    deleteProperty: (_, key) =>
      Object.hasOwn(originals, key) ? Reflect.set(members, key, originals[key]) : Reflect.deleteProperty(target, key),
    // A spy would otherwise take the method of the class for the original, and restore that.
    getOwnPropertyDescriptor: (_, key) => {
      const own = Reflect.getOwnPropertyDescriptor(target, key)
      if (!isReplaced(key)) return own
      return { ...Reflect.getOwnPropertyDescriptor(members, key), enumerable: own?.enumerable === true }
    },
    // A stub of the whole object looks among these keys for the methods that it has to restore.
    ownKeys: () => {
      const stubbed = Reflect.ownKeys(originals).filter((key) => isReplaced(key) && members[key] !== originals[key])
      return [...new Set([...Reflect.ownKeys(target), ...stubbed])]
    },
    defineProperty: (_, key, how) => Reflect.defineProperty(isReplaced(key) ? members : target, key, how)
  })
  return proxy
}
