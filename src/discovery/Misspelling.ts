/** Recognizes a comment that was meant to set `replicas`, and does not. */

/** A whole comment that has the form of a setting: one or two words, what follows them, and a number. */
const setting = /^\s*(?:([a-z][a-z-]{3,14})[\s:;,.=_-]+)?([a-z]{6,10})([\s:=_"'-]*)\d+\W*$/

/** The number of letters of `word` that `other` lacks. A letter counts as often as it occurs. */
const surplus = (word: string, other: string): number =>
  [...other].reduce((rest, letter) => rest.replace(letter, ""), word).length

/** Whether a slip of the keyboard explains the difference: letters that are swapped, and one more or one less. */
const resembles = (word: string, meant: string): boolean => surplus(word, meant) <= 1 && surplus(meant, word) <= 1

/**
 * Whether the comment of a line looks like `# ghostdb: replicas=500`. Without GhostDB's name, it takes `=` or `:` and a
 * line of its own, because `# replica 2` and `10.0.0.2 # replica: 2` are remarks. So is a line behind a second `#`.
 */
export const resemblesReplicas = (line: string): boolean => {
  const [address = "", comment = ""] = line.split("#", 2)
  const [, scope, name, sign = ""] = setting.exec(comment.toLowerCase()) ?? []
  if (name === undefined || !resembles(name, "replicas")) return false
  return scope === undefined ? /[:=]/.test(sign) && address.trim() === "" : resembles(scope, "ghostdb")
}
