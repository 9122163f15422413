/** Tells the objects that are nothing but their members from those that may hide some state. */
import * as BigDecimal from "effect/BigDecimal"
import * as Data from "effect/Data"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"

const ofRuntime: ((value: object) => boolean) | undefined = Object(NodeInternals.builtin("node:util")).types?.isProxy

/** Whether {@link isProxy} works, as on Node.js and its like. */
export const showsProxies = (): boolean => ofRuntime !== undefined

/** A proxy may answer for members that it does not list. */
export const isProxy: (value: object) => boolean = ofRuntime ?? (() => false)

export const isPlain = (value: object): boolean => {
  const prototype = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

/** Matches the source of a built-in class, or of one with private members, also as compilers write those. */
const hiding = /\.#[\w$]|[pP]rivate(?:Field|Get|Add)|\[native code\]/

const hasPrivateMembers = (constructor: unknown): boolean =>
  typeof constructor === "function" &&
  constructor !== Object &&
  constructor !== Function.prototype &&
  (hiding.test(Function.prototype.toString.call(constructor)) || hasPrivateMembers(Object.getPrototypeOf(constructor)))

const hidingClasses = new WeakMap<object, boolean>()

/** Whether an object that is not plain may have state which its members do not show. Without any, it is elsewhere. */
export const hidesState = (value: object): boolean =>
  isProxy(value) ||
  Reflect.ownKeys(value).length === 0 ||
  hidingClasses.getOrInsertComputed(Object.getPrototypeOf(value), ({ constructor }) => hasPrivateMembers(constructor))

/** The methods of the clients of pg, PGlite, Drizzle, Kysely and Prisma. Those of postgres.js and Effect are functions. */
const ofClients = [
  ["query", "connect"],
  ["query", "transaction"],
  ["select", "transaction"],
  ["selectFrom", "transaction"],
  ["$queryRaw", "$executeRaw"]
]

/** Whether it is a client of a database. Its statements are observed, so its inner state has no part in a result. */
export const isClient = (value: object): boolean =>
  ofClients.some((names) => names.every((name) => typeof Reflect.get(value, name) === "function"))

const dataClasses = new WeakMap<object, boolean>()

/** Whether it is of a `Schema.Class` or a `Data.Class` without private members. */
export const isOfDataClass = (value: object): boolean =>
  dataClasses.getOrInsertComputed(
    Object.getPrototypeOf(value),
    ({ constructor }) =>
      (value instanceof Data.Class || Schema.isSchema(constructor)) &&
      !(value instanceof Error) &&
      !hasPrivateMembers(constructor)
  )

/** The text of a value that cannot change, such as a `DateTime`. It is undefined for any other object. */
export const textOfImmutable = (value: object): string | undefined => {
  if (DateTime.isDateTime(value)) return String(value)
  if (Duration.isDuration(value)) return `Duration(${Duration.toNanos(value)} ${Duration.toMillis(value)})`
  if (BigDecimal.isBigDecimal(value)) return `BigDecimal(${value.value} ${value.scale})`
  const tag = String(Reflect.get(value, Symbol.toStringTag))
  return tag.startsWith("Temporal.") ? `${tag}(${value})` : undefined
}
