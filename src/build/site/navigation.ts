/** The site's menu. It takes the groups and the order of the pages from the guide's index, so there is no second list. */
import { readFileSync } from "node:fs"
import { DefaultTheme, type NavigationElement, type ProjectReflection, ReflectionKind } from "typedoc"
import { fileOf, guideFolder, guideIndex } from "./pages.ts"
import { DescriptionFirst } from "./reference.ts"

/**
 * The menu's entries other than the guide and the API, each with its file. All other pages are reached only by links.
 */
const more = {
  "Programs to run": "examples/README.md",
  Changelog: "CHANGELOG.md",
  "A map of the source": "src/README.md"
}

export class SiteTheme extends DefaultTheme {
  override ContextClass = DescriptionFirst

  override buildNavigation(project: ProjectReflection): Array<NavigationElement> {
    const entry = (text: string, file: string): NavigationElement => {
      const page = project.documents?.find((page) => fileOf(page) === file)
      if (page === undefined) throw new Error(`The menu names ${file}, which is not in the site`)
      return { text: text.replaceAll("`", ""), path: this.router.getFullUrl(page), kind: page.kind }
    }
    const [, ...groups] = readFileSync(guideIndex, "utf8").split(/^## /m)
    return [
      ...groups.map((group) => ({
        text: group.slice(0, group.indexOf("\n")),
        children: [...group.matchAll(/^\| \[(.*?)\]\((.*?)\)/gm)].map(([, text = "", file = ""]) =>
          entry(text, guideFolder + file)
        )
      })),
      {
        text: "API",
        children: super.buildNavigation(project).filter(({ kind }) => kind === ReflectionKind.Module)
      },
      ...Object.entries(more).map(([text, file]) => entry(text, file))
    ]
  }
}
