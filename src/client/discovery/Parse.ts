/** Parses a nodes file or a list of addresses, and reports a problem as a `NodesFileError`. */
import * as Result from "effect/Result"
import { NodesFileError } from "../../core/model/GhostDBError.ts"
import * as Lines from "./Lines.ts"

export type { Parsed, Warning } from "./Lines.ts"

/** An error that prints as one line: a stack of calls does not help to correct a file. */
export const nodesFileError = (file: string, problem: Lines.Problem): NodesFileError => {
  const error = new NodesFileError({ file, ...problem })
  error.stack = `${error.name}: ${error.message}`
  return error
}

const orError = (file: string, result: Lines.Result): Result.Result<Lines.Parsed, NodesFileError> =>
  result.ok ? Result.succeed(result.parsed) : Result.fail(nodesFileError(file, result.problem))

/**
 * Reads the content of a nodes file. Blanks around an address, empty lines, all three line endings, a byte-order mark,
 * and `#` comments, alone or after an address, are accepted; a duplicate address is dropped with a warning. Any other
 * line is an error, and so is a file without an address. The comment `# ghostdb: replicas=500` sets `nodes.replicas`; an
 * invalid number in it is an error, and so are two different ones. A misspelling of that comment, or another setting,
 * gives a warning.
 *
 * `file` names the file in errors. They hold at most the first 200 characters of a line.
 *
 * @category reading
 * @since 0.1.0
 */
export const parse = (file: string, content: string): Result.Result<Lines.Parsed, NodesFileError> =>
  orError(file, Lines.ofContent(content))

/**
 * Checks a list of addresses as {@link parse} checks the lines of a file, but comments and empty entries are errors. In
 * the errors, `line` is the position in the list, from 1.
 *
 * @category reading
 * @since 0.1.0
 */
export const validate = (addresses: Iterable<string>, name = "nodes"): Result.Result<Lines.Parsed, NodesFileError> =>
  orError(name, Lines.ofList(addresses))
