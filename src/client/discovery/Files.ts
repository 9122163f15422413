/** What a nodes file is read and watched with. Effect's `FileSystem` and `Path` fit, and so does `LocalFile.ts`. */
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"

export interface Files {
  readonly readFile: (file: string) => Effect.Effect<Uint8Array, Error>
  readonly readLink: (file: string) => Effect.Effect<string, Error>
  /** `type` is `"FIFO"` for a named pipe. */
  readonly stat: (file: string) => Effect.Effect<
    {
      readonly type: string
      readonly size: number | bigint
      readonly dev: number | bigint
      readonly ino: Option.Option<number | bigint>
    },
    Error
  >
  readonly open: (file: string, options: { readonly flag: "r+" }) => Effect.Effect<unknown, Error, Scope.Scope>
}

/**
 * Watches a directory, and emits after each change for which `matters` returns true. `matters` gets the changed path,
 * which is absolute or relative to the directory.
 */
export type Changes = (directory: string, matters: (changed: string) => boolean) => Stream.Stream<unknown, Error>

export interface Paths {
  readonly sep: string
  readonly join: (...parts: Array<string>) => string
  readonly resolve: (...parts: Array<string>) => string
  readonly parse: (path: string) => { readonly root: string; readonly base: string }
}
