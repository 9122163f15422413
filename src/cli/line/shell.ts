/** What a shell does to the words of a command line, and how to write them for that shell. Pure. */

/** Whether the user's shell is one of Windows, by a variable that Windows always sets. */
export const isWindows = (env: Readonly<Record<string, string | undefined>>): boolean => env.OS === "Windows_NT"

const isPlain = (word: string): boolean => /^[\w@%+=:,./-]+$/.test(word)

const shells = {
  posix: (word: string) => `'${word.replaceAll("'", "'\\''")}'`,
  cmd: (word: string) => `"${word.replaceAll('"', '\\"')}"`,
  // Double quotes get a backslash, because PowerShell 5 drops them otherwise.
  powershell: (word: string) => `'${word.replaceAll("'", "''").replaceAll('"', '\\"')}'`
}

const lineFor = (shell: keyof typeof shells, words: ReadonlyArray<string>): string =>
  ["ghostdb", ...words].map((word) => (isPlain(word) ? word : shells[shell](word))).join(" ")

/** The words in quotes where the shell needs them; on Windows, for both cmd.exe and PowerShell. */
export const commandLine = (words: ReadonlyArray<string>, windows: boolean): string =>
  windows
    ? `in cmd.exe, ${lineFor("cmd", words)}; in PowerShell, ${lineFor("powershell", words)}`
    : lineFor("posix", words)

/** The command line with these words that reads standard input from a file. */
export const commandLineFrom = (file: string, words: ReadonlyArray<string>, windows: boolean): string => {
  const from = (shell: keyof typeof shells) =>
    `${lineFor(shell, words)} < ${isPlain(file) ? file : shells[shell](file)}`
  // PowerShell has no such redirection.
  return windows ? `cmd /c "${from("cmd")}"` : from("posix")
}

export const isJson = (text: string): boolean => {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** The longest text whose quotes are guessed. A longer one was not typed by hand. */
const longest = 1000

/**
 * Repairs a JSON object or array that has the wrong kind of quotes, or whose single quotes a shell has passed on, or
 * whose double quotes it has dropped: `'{price: 1}'` gives `{"price": 1}`. Returns undefined for all other text.
 */
export const withQuotes = (text: string): string | undefined => {
  if (text.length > longest || isJson(text)) return undefined
  const bare = text.replace(/^'|'$/g, "").trim()
  if (!/^[[{]/.test(bare)) return undefined
  for (const text of [bare, bare.replaceAll("'", '"')]) if (isJson(text)) return text
  const repaired = bare.replace(/[^\s{}[\]:,"'][^{}[\]:,"']*/g, (part) => {
    const word = part.trimEnd()
    return isJson(word) ? part : JSON.stringify(word) + part.slice(word.length)
  })
  return isJson(repaired) ? repaired : undefined
}
