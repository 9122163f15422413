/** How the reference's pages differ from TypeDoc's: they explain before they show types. */
import { type DeclarationReflection, DefaultThemeRenderContext, JSX, type Reflection } from "typedoc"

const { createElement: element, Fragment } = JSX

/** Shows a function's description and example before its signature, which can fill a screen with type parameters. */
export class DescriptionFirst extends DefaultThemeRenderContext {
  constructor(...args: ConstructorParameters<typeof DefaultThemeRenderContext>) {
    super(...args)
    const { commentSummary, commentTags, memberSignatures } = this
    const described = new Set<Reflection>()
    // TypeDoc asks for a signature's comment again below the signature.
    const once = (partial: (reflection: Reflection) => JSX.Element | undefined) => (reflection: Reflection) =>
      described.has(reflection) ? undefined : partial(reflection)
    this.commentSummary = once(commentSummary)
    this.commentTags = once(commentTags)
    this.memberSignatures = (member: DeclarationReflection) => {
      const [first, ...others] = member.signatures ?? []
      // Overloads have a description each, which stays with its signature, unless all but the first are deprecated.
      if (first === undefined || others.some((other) => !other.isDeprecated())) return memberSignatures(member)
      const description = [commentSummary(first), commentTags(first)]
      described.add(first)
      return element(Fragment, null, ...description, memberSignatures(member))
    }
  }
}
