/**
 * Builds the README, the guide and the reference into one site with search; `npm run docs`. TypeDoc reads its options
 * from package.json. A warning, as of a link without a target, fails the build.
 */
import { basename } from "node:path"
import { Application, Converter, OptionDefaults } from "typedoc"
import { keepCodeInAnchors } from "./anchors.ts"
import { SiteTheme } from "./navigation.ts"
import { addLinkedPages } from "./pages.ts"
import { SiteRouter } from "./router.ts"
import { tuneSearch } from "./search.ts"

const app = await Application.bootstrapWithPlugins({
  markdownItLoader: keepCodeInAnchors,
  blockTags: [...OptionDefaults.blockTags, "@stability"]
})
app.converter.on(
  Converter.EVENT_RESOLVE_BEGIN,
  ({ project }) => {
    addLinkedPages(app.converter, project)
    // A module is named as a program imports it, whatever its folder in `src`.
    for (const module of project.children ?? [])
      module.name = module.name === "index" ? project.name : basename(module.name)
  },
  -1000
)
app.renderer.defineRouter("site", SiteRouter)
app.renderer.defineTheme("site", SiteTheme)
tuneSearch(app.renderer)

const project = await app.convert()
if (project !== undefined) {
  app.validate(project)
  await app.generateOutputs(project)
}
process.exitCode = project === undefined || app.logger.hasErrors() || app.logger.hasWarnings() ? 1 : 0
