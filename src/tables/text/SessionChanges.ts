/**
 * Recognizes the statements that change a connection's session: `SET`, `RESET`, `DISCARD`, `set_config`, savepoints and
 * temporary tables. After `set search_path = other`, the same query gives other rows, which a cache has to know.
 */
import { codeOf, commentEnd } from "./Tokens.ts"
import * as Words from "./Words.ts"
import { firstWordOf } from "./WriteDetection.ts"

export type Change =
  /** The `value` is as `set_config` takes it. It is undefined if the text does not show it. */
  | { readonly _tag: "Set"; readonly name: string; readonly value: string | undefined; readonly isLocal: boolean }
  /** Without a `name`, it resets all. */
  | { readonly _tag: "Reset"; readonly name: string | undefined }
  /** A temporary relation, which hides any other of its name. */
  | { readonly _tag: "Temporary"; readonly name: string }
  | { readonly _tag: "Savepoint" }

export interface Effects {
  /** Settings that cannot change a result are left out. */
  readonly changes: ReadonlyArray<Change>
  /** Whether the statement does nothing but change its session, and so reads no row. */
  readonly isSessionOnly: boolean
}

export const none: Effects = { changes: [], isSessionOnly: false }

/** Stands for the name of a setting that the text does not show. */
export const unknownName = "a setting"

/**
 * Whether a setting is the application's own, such as `app.user`, which changes only the results of `current_setting`.
 * PostgreSQL's settings have no dot, and those of extensions have one of these prefixes before it.
 */
export const isCustom = (name: string, extensions: ReadonlySet<string> | undefined): boolean => {
  const dot = name.indexOf(".")
  return dot >= 0 && extensions?.has(name.slice(0, dot)) !== true
}

/** The settings that concern only time limits, plans, logs, durability or transactions. */
const harmless =
  /^(?:\w+_(?:timeout|cost|mem|buffers)|(?:enable|jit|log|track|debug|tcp|effective|max_parallel|min_parallel|geqo|(?:default_)?transaction)(?:_\w+)?|application_name|client_min_messages|synchronous_commit|plan_cache_mode|\w+_collapse_limit|session_replication_role|check_function_bodies|constraints|characteristics|(?:ghostdb|auto_explain|pg_stat_statements|pgaudit)\.\w+)$/

/** The settings that `SET` and `RESET` call by other words. */
const aliases: Readonly<Record<string, string>> = {
  "time zone": "timezone",
  schema: "search_path",
  names: "client_encoding",
  authorization: "session_authorization"
}

/** Prisma 8 sets `datestyle = iso` on each connection. It is the default, and drivers parse no other style. */
const isIsoStyle = (change: Change): boolean =>
  change._tag === "Set" && !change.isLocal && change.name === "datestyle" && change.value?.toLowerCase() === "iso"

const sessionOnly = (...changes: ReadonlyArray<Change>): Effects => ({
  changes: changes.filter(
    (change) => change._tag === "Savepoint" || !(harmless.test(change.name ?? "") || isIsoStyle(change))
  ),
  isSessionOnly: true
})

const withoutLeadingComments = (text: string): string => {
  const rest = text.trimStart()
  const end = commentEnd(rest, 0)
  return end === 0 ? rest : withoutLeadingComments(rest.slice(end))
}

const [item, items] = [
  /'[^'\\]*'|"[^"]*"|[\w.+-]+/g,
  /^(?:(?:'[^'\\]*'|"[^"]*"|[\w.+-]+)\s*(?:,\s*|(?:\/\*.*\*\/\s*)?$))+$/
]

/** The values of a `SET` statement, as one text. */
const valueOf = (name: string, text: string): string | undefined => {
  if (text.length > 1000 || !items.test(text)) return undefined
  const all = (text.replace(/\/\*.*\*\/\s*$/, "").match(item) ?? []).map((one) =>
    /^['"]/.test(one) ? one.slice(1, -1) : one.toLowerCase()
  )
  return all.map((one) => (name === "search_path" ? `"${one.replaceAll('"', '""')}"` : one)).join(", ")
}

const setting = /^(?:re)?set\s+(?:(local|session)\s+)?(?:session\s+)?(time\s+zone|[\w."]+)\s*(?:=|to\b)?\s*(.*)$/is

const ofSet = (word: string, text: string): Effects => {
  const [, scope, given, rest = ""] = setting.exec(withoutLeadingComments(text)) ?? []
  const spelled = given?.toLowerCase().replaceAll('"', "").replace(/\s+/, " ") ?? unknownName
  const [name, isLocal] = [
    Object.hasOwn(aliases, spelled) ? String(aliases[spelled]) : spelled,
    /^local$/i.test(scope ?? "")
  ]
  // An imported snapshot may be of any age.
  if (name === "transaction" && /^snapshot\b/i.test(rest)) return none
  if (word === "reset") return sessionOnly({ _tag: "Reset", name: name === "all" ? undefined : name })
  const isDefault = /^default\s*$/i.test(rest)
  if (!isLocal && (isDefault || (name === "role" && /^none\s*$/i.test(rest))))
    return sessionOnly({ _tag: "Reset", name })
  return sessionOnly({ _tag: "Set", name, value: isDefault ? undefined : valueOf(name, rest.trim()), isLocal })
}

const argument = String.raw`\s*('[^'\\]{0,1000}'|\$\d+|\w+)(?:\s*::\s*\w+)*\s*`

/** Matches a call of `set_config` whose arguments are constants or parameters. */
const plainCall = new RegExp(
  String.raw`(?:pg_catalog\.)?"?\bset_config"?\s*\(${argument},${argument},${argument}\)(?:\s+as\s+[\w"]+)?`,
  "gi"
)

/** Whether `is_local`, the last argument of the `set_config` whose parenthesis opens before `from`, is `true`. */
const endsWithTrue = (code: string, from: number): boolean => {
  let at = from
  for (let depth = 1; depth > 0 && at < code.length; at++) depth += code[at] === "(" ? 1 : code[at] === ")" ? -1 : 0
  return /[,>=]\s*true\s*\)$/i.test(code.slice(Math.max(from, at - 100), at))
}

const ofSetConfig = (text: string, parameters: ReadonlyArray<unknown>): Effects => {
  if (!/\bset_config\s*\(/i.test(codeOf(text.replace(/"set_config"/g, "set_config")))) return none
  const textOf = (given = ""): string | undefined => {
    if (given.startsWith("'")) return given.slice(1, -1)
    const value = given.startsWith("$")
      ? parameters[Number(given.slice(1)) - 1]
      : /^(?:true|false|\d+)$/i.exec(given)?.[0]
    return /^(?:string|number|bigint|boolean)$/.test(typeof value) ? String(value) : undefined
  }
  const changes = Array.from(
    text.matchAll(plainCall),
    ([, name, value, isLocal]): Change => ({
      _tag: "Set",
      name: textOf(name)?.toLowerCase() ?? unknownName,
      value: textOf(value),
      isLocal: /^t(?:rue)?$/i.test(textOf(isLocal) ?? "")
    })
  )
  const rest = codeOf(text.replace(plainCall, ""))
  for (const { 0: opening, index } of rest.matchAll(/\bset_config\s*\(/gi))
    changes.push({
      _tag: "Set",
      name: unknownName,
      value: undefined,
      isLocal: endsWithTrue(rest, index + opening.length)
    })
  return { ...sessionOnly(...changes), isSessionOnly: /^\s*select[\s,]*$/i.test(rest) }
}

/** Matches the keywords of a statement that makes a temporary relation, up to its name. */
const beforeTemporary =
  /(?:^create (?:or replace )?| into )(?:(?:local |global )?temp(?:orary)? (?:recursive )?(?:view |table |sequence )?(?:if not exists )?(?:pg_temp )?|(?:recursive )?(?:view |table |sequence )?(?:if not exists )?pg_temp )/

const temporaryOf = (text: string): string | undefined => {
  const { words } = Words.of(text)
  const keywords = words.map((word) => (word.isQuoted && word.text !== "pg_temp" ? "_" : word.text)).join(" ")
  const found = beforeTemporary.exec(keywords)
  return found === null
    ? undefined
    : words[keywords.slice(0, found.index + found[0].length).split(" ").length - 1]?.text
}

/** The effects of one statement. */
export const of = (text: string, parameters: ReadonlyArray<unknown>): Effects => {
  const word = firstWordOf(text)
  if (word === "set" || word === "reset") return ofSet(word, text)
  if (word === "savepoint" || word === "release") return sessionOnly({ _tag: "Savepoint" })
  if (word === "discard") return /\ball\b/i.test(text) ? sessionOnly({ _tag: "Reset", name: undefined }) : sessionOnly()
  if (!/set_config|temp(?:orary)?\b/i.test(text)) return none
  const mayCreate = word === "create" || ((word === "select" || word === "with") && /\binto\b/i.test(text))
  const name = mayCreate ? temporaryOf(text) : undefined
  if (name === undefined) return ofSetConfig(text, parameters)
  return /\bon\s+commit\s+drop\b/i.test(codeOf(text))
    ? none
    : { changes: [{ _tag: "Temporary", name }], isSessionOnly: false }
}
