/** The site's addresses. A page is named after its file, so that its address survives a new title. */
import {
  DocumentReflection,
  KindRouter,
  type PageDefinition,
  type ProjectReflection,
  type Reflection,
  Slugger
} from "typedoc"
import { fileOf, isInGuide, markdownOf } from "./pages.ts"

export class SiteRouter extends KindRouter {
  protected override getIdealBaseName(reflection: Reflection): string {
    if (!reflection.isDocument()) return super.getIdealBaseName(reflection)
    const file = fileOf(reflection).replace(/\.md$/, "")
    // GitHub Pages does not publish names that begin with a dot.
    return isInGuide(reflection) ? file.replace("examples/", "") : `repository/${file.replace(/(^|\/)\./g, "$1")}`
  }

  override buildPages(project: ProjectReflection): Array<PageDefinition> {
    const pages = super.buildPages(project)
    for (const page of project.documents?.filter(isInGuide) ?? []) this.addSections(page)
    return pages
  }

  /**
   * Gives each section of a page its own URL. The search lists everything that has a URL, so a result then leads to the
   * section, and not to the top of a long page.
   */
  private addSections(page: DocumentReflection): void {
    const slugger = new Slugger(this.sluggerConfiguration)
    const [, ...sections] = markdownOf(page).split(/^#{2,} /m)
    slugger.slug(page.name)
    for (const text of sections) {
      const heading = text.slice(0, text.indexOf("\n")).replaceAll("`", "")
      const section = new DocumentReflection(heading, page, [{ kind: "text", text }], {})
      this.fullUrls.set(section, `${this.getFullUrl(page)}#${slugger.slug(heading)}`)
    }
  }
}
