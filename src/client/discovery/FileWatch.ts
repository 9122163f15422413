/** Reads a nodes file, and reads it again when it may have changed. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Ref from "effect/Ref"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import * as HttpError from "../../core/model/HttpError.ts"
import { type DurationLike, durationMillis, type ShortText } from "../../core/model/Ttl.ts"
import { type Directory, directoriesOf } from "./directories.ts"
import type { Changes, Files, Paths } from "./Files.ts"
import type { Parsed } from "./Parse.ts"
import { nodesFileError } from "./Parse.ts"
import { adviceForMistake, decodeText, redact } from "./PathOrUrl.ts"
import { maxFileBytes, TooLarge, tooLarge } from "./SizeLimit.ts"
import { defaultPoll, load, type RemovalOptions, type Watched, watched } from "./WatchedSource.ts"

const missingFileAdvice =
  "there is no such file: npx ghostdb serve starts nodes for development and writes it (with --data or GHOSTDB_TOKEN, add --file); for a list of nodes, use Client.layer({ nodes })"

/** Leaves out the system's message, whose path may hold a secret. */
const reasonOf = (file: string, error: Error): string => {
  const code = HttpError.codeOf(error) ?? HttpError.reasonOf(error)
  switch (code) {
    case "ENOENT":
    case "NotFound":
      return `${code}: ${adviceForMistake(file) ?? missingFileAdvice}`
    case "EACCES":
    case "PermissionDenied":
      return `${code}: this process may not read it`
    case "EISDIR":
      return `${code}: this is a folder: name the file in it`
    default:
      return code
  }
}

/**
 * Reads a named pipe. The system waits for a writer, in a thread that would keep the process from ending. So after an
 * interruption, this process opens the pipe for writing itself until the read is over.
 */
const readPipe = (fs: Files, file: string) =>
  Effect.suspend(() => {
    let isOver = false
    const over = Effect.sync(() => {
      isOver = true
    })
    return Effect.forkDetach(Effect.ensuring(fs.readFile(file), over)).pipe(
      Effect.flatMap(Fiber.join),
      Effect.onInterrupt(() =>
        Effect.ignore(Effect.repeat(Effect.scoped(fs.open(file, { flag: "r+" })), { until: () => isOver }))
      )
    )
  })

/** The text of a file, or of a named pipe. The size is checked twice, because a pipe has none until it is read. */
const readAny = Effect.fnUntraced(function* (fs: Files, file: string): Effect.fn.Return<string, Error> {
  const { size, type } = yield* Effect.orElseSucceed(fs.stat(file), () => ({ size: 0, type: "Unknown" }))
  if (size > maxFileBytes) return yield* Effect.fail(new TooLarge())
  const bytes = yield* type === "FIFO" ? readPipe(fs, file) : fs.readFile(file)
  return bytes.length > maxFileBytes ? yield* Effect.fail(new TooLarge()) : decodeText(bytes)
})

/** A file that stays the same when the process changes its working directory. */
export interface PinnedFile {
  /** The path as it was given, which messages show. */
  readonly file: string
  /** The path that leads to the file now. */
  readonly locate: () => string
}

/**
 * Pins a relative path to the present working directory. The path is used as given until that changes, because the
 * process may lack the right to pass through the folders above it.
 */
export const pin = (path: Paths, file: string): PinnedFile => {
  // `resolve` throws if the working directory has been removed.
  const workingDirectory = () => Result.getOrUndefined(Result.try(() => path.resolve()))
  const start = path.parse(file).root === "" ? workingDirectory() : undefined
  // The parts are not normalized, since `..` after a symbolic link does not undo that link.
  return { file, locate: () => (start === undefined || start === workingDirectory() ? file : start + path.sep + file) }
}

const readPinned = (fs: Files, locate: () => string): Effect.Effect<string, Error> =>
  Effect.suspend(() => {
    const path = locate()
    return Effect.flatMap(Effect.exit(readAny(fs, path)), (text) => (locate() === path ? text : readPinned(fs, locate)))
  })

const readContent = (fs: Files, { file, locate }: PinnedFile, timeout: number): Effect.Effect<string, NodesFileError> =>
  readPinned(fs, locate).pipe(
    Effect.mapError((error) =>
      nodesFileError(redact(file), {
        reason: error instanceof TooLarge ? tooLarge : `cannot be read: ${reasonOf(file, error)}`
      })
    ),
    (read) => Effect.timeoutOption(read, timeout),
    Effect.flatMap((content) => {
      if (Option.isSome(content)) return Effect.succeed(content.value)
      const reason = `cannot be read within ${Duration.format(Duration.fromInputUnsafe(timeout))}`
      return Effect.fail(nodesFileError(redact(file), { reason }))
    })
  )

/** See {@link NodesFile.readFile}. */
export const read = (fs: Files, file: string): Effect.Effect<Parsed, NodesFileError> =>
  Effect.flatMap(readContent(fs, { file, locate: () => file }, durationMillis("timeout", defaultTimeout)), (content) =>
    load(redact(file), content)
  )

/**
 * Options of `watchFile`.
 *
 * @category options
 * @since 0.1.0
 */
export interface WatchFileOptions extends RemovalOptions {
  /** How long after an event the file is read; further events meanwhile cause no further reading. Default 100 ms. */
  readonly debounce?: DurationLike | ShortText | undefined
  /**
   * The schedule on which the file is read even without an event, and the watch is set up again. This is needed because
   * some file systems send no events, and a watch ends with its directory. Default every 30 s.
   */
  readonly poll?: Schedule.Schedule<unknown> | undefined
  /** How long one reading may take: a named pipe may have no writer, a network drive no answer. Default 10 s. */
  readonly timeout?: DurationLike | ShortText | undefined
}

const defaultTimeout = "10 seconds"

const rewatch = Schedule.spaced("1 second")

/** Emits at each event in the directory that can change the file, and each time the watch begins. */
const eventsIn = (
  changes: Changes,
  { matters, path }: Directory,
  warn: (cause: Cause.Cause<unknown>) => Effect.Effect<void>
): Stream.Stream<void> =>
  Stream.concat(
    Stream.succeed(undefined),
    Stream.map(changes(path, matters), () => undefined)
  ).pipe(
    // `fs.watch` throws if the system has no watches left, which shows as a defect in the stream.
    Stream.catchCause((cause) =>
      Stream.fromEffectDrain(Cause.hasInterruptsOnly(cause) ? Effect.interrupt : warn(cause))
    ),
    Stream.repeat(rewatch)
  )

/** See {@link NodesFile.watchFile}. */
export const watch = Effect.fnUntraced(function* (
  fs: Files,
  changes: Changes,
  path: Paths,
  pinned: PinnedFile,
  options?: WatchFileOptions
): Effect.fn.Return<Watched, NodesFileError> {
  const shown = redact(pinned.file)
  const timeout = durationMillis("timeout", options?.timeout ?? defaultTimeout)
  const debounce = durationMillis("debounce", options?.debounce ?? "100 millis")
  const read = readContent(fs, pinned, timeout)
  const directories = Effect.suspend(() => directoriesOf(fs, path, pinned.locate()))
  const readings = Effect.gen(function* () {
    const lastWarning = yield* Ref.make("")
    const warn = (cause: Cause.Cause<unknown>) => {
      const reasons = Cause.prettyErrors(cause).map(({ message }) => message)
      const message = `${shown}: watching failed, trying again: ${reasons.join("; ")}`
      return Effect.when(
        Effect.logWarning(message),
        Ref.modify(lastWarning, (last) => [last !== message, message])
      )
    }
    const watched = yield* Ref.make<ReadonlyArray<Directory>>([])
    const restarts = yield* Queue.sliding<void>(1)
    const watch = directories.pipe(
      Effect.tap((all) => Ref.set(watched, all)),
      Effect.map((all) =>
        Stream.mergeAll(
          all.map((directory) => eventsIn(changes, directory, warn)),
          { concurrency: "unbounded" }
        )
      ),
      Stream.unwrap
    )
    // If a link leads elsewhere, or a directory has been replaced, the watch starts again on the new directories.
    const restartIfMoved = Effect.gen(function* () {
      const [before, now] = [yield* Ref.get(watched), yield* directories]
      if (before.map(({ id }) => id).join("\n") !== now.map(({ id }) => id).join("\n"))
        yield* Queue.offer(restarts, undefined)
    })
    const starts = Stream.merge(
      Stream.concat(Stream.succeed(undefined), Stream.fromSchedule(options?.poll ?? defaultPoll)),
      Stream.fromQueue(restarts)
    )
    return {
      triggers: Stream.switchMap(starts, () => watch),
      read: Effect.delay(Effect.andThen(restartIfMoved, Effect.result(read)), debounce)
    }
  })
  return yield* watched({ file: shown, content: yield* read, readings }, options)
})
