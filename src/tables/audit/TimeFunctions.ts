/** Finds the words by which a query reads the clock. Its result then changes without a write. */
import { codeOf } from "../text/Tokens.ts"

/** With one argument, `age` counts from today. */
const inCode =
  /(?<![\w$])(?:(?:now|timeofday|(?:clock|statement|transaction)_timestamp)\s*\(\s*\)|(?<!\.)(?:current_(?:date|time|timestamp)|localtime(?:stamp)?)(?![\w$])|age(?=\s*\([^(),]*\)))/i

/** These strings are times only if they are cast, or compared by order. */
const asConstant =
  /'(?:now|today|tomorrow|yesterday)'(?=\s*::\s*(?:date|time))|(?<=(?:\b(?:date|timestamp|timestamptz|zone)|(?<![<>-])[<>]=?)\s{0,9})'(?:now|today|tomorrow|yesterday)'/i

/** The first such word of a query's text, or undefined if it has none. */
export const firstOf = (text: string): string | undefined => (inCode.exec(codeOf(text)) ?? asConstant.exec(text))?.[0]
