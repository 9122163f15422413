/** Tells the compiler which encoded types get a JSON form. */
import type { Json } from "../../core/model/Json.ts"

/** An encoded type with the JSON forms of its dates, bigints, bytes and `undefined`. */
export type Stored<I> = [I] extends [Json] ? I : PartsStored<I>

/** A subclass with further members has no JSON form, since it would not be read back. */
type PartsStored<I> = I extends bigint | undefined
  ? string
  : I extends Date | Uint8Array
    ? keyof I extends keyof Date | keyof Uint8Array
      ? string
      : I
    : I extends
          | string
          | number
          | ((...args: never) => unknown)
          | ReadonlyMap<unknown, unknown>
          | ReadonlySet<unknown>
          | ArrayBufferView
          | { readonly toJSON: unknown }
      ? I
      : I extends ReadonlyArray<infer Item>
        ? ReadonlyArray<Stored<Item>>
        : I extends object
          ? { [Name in keyof I]: Stored<I[Name]> }
          : I
