/** Gives the site's headings the anchors that they have on GitHub, so that a link works on the site and on GitHub. */

/** The parts of markdown-it that are used here. TypeDoc does not bring its types. */
interface Token {
  readonly type: string
  readonly content: string
  children: Array<Token> | null
}
interface State {
  readonly Token: new (type: string, tag: string, nesting: 0) => Token
  readonly tokens: ReadonlyArray<Token>
}
interface MarkdownIt {
  readonly core: { readonly ruler: { push(name: string, rule: (state: State) => void): void } }
}

/**
 * A markdown-it plugin that turns inline code in a heading into plain text between `<code>` tags. TypeDoc builds a
 * heading's anchor from its plain text alone, and would otherwise leave the code out.
 */
export const keepCodeInAnchors = (parser: MarkdownIt): void =>
  parser.core.ruler.push("code in anchors", ({ Token, tokens }) => {
    const token = (type: string, content: string) => Object.assign(new Token(type, "", 0), { content })
    for (const [at, inline] of tokens.entries()) {
      if (tokens[at - 1]?.type !== "heading_open" || inline.children === null) continue
      inline.children = inline.children.flatMap((child) =>
        child.type === "code_inline"
          ? [token("html_inline", "<code>"), token("text", child.content), token("html_inline", "</code>")]
          : child
      )
    }
  })
