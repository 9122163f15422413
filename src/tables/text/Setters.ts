/** Tells whether the code of a function may change its session for longer than a transaction. */
import { codeOf } from "./Tokens.ts"

/** Matches such a command, also at the start of a string for `EXECUTE`. The `SET` of an `UPDATE` begins no command. */
const command =
  /(?:^|[;']|\b(?:begin|then|else|loop))\s*(?:reset|set(?!\s+(?:local|constraints|transaction)\b)|create\s+(?:\w+\s+)?temp(?:orary)?)\s/i

/** The arguments of the call whose parenthesis ends at `start`. */
const argumentsAt = (code: string, start: number): string => {
  let [end, depth] = [start, 1]
  for (; end < code.length && depth > 0; end++) depth += code[end] === "(" ? 1 : code[end] === ")" ? -1 : 0
  return code.slice(start, end - 1)
}

export const changesSession = (source: string): boolean => {
  const code = codeOf(source)
  const calls = Array.from(code.matchAll(/\bset_config\s*\(/gi), ({ 0: open, index }) =>
    argumentsAt(code, index + open.length)
  )
  return (
    command.test(code) ||
    (/\bexecute\b/i.test(code) && command.test(source)) ||
    calls.some((given) => !/[,>=]\s*true\s*$/i.test(given))
  )
}
