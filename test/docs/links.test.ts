import { existsSync, readdirSync, readFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { root } from "./snippets.ts"

const below = (folder: string) =>
  readdirSync(join(root, folder), { recursive: true, encoding: "utf8" }).map((file) => join(folder, file))

const documents = [
  ...readdirSync(root).filter((file) => file.endsWith(".md")),
  ...["src", "test", "examples", ".github"].flatMap(below).filter((file) => file.endsWith(".md"))
]

const text = (file: string) => readFileSync(join(root, file), "utf8")

/** GitHub and npm scroll longer lines of code. */
const widest = 95

/** The anchors of a document's headings. */
const anchors = (file: string) =>
  [...text(file).matchAll(/^#+ (.*)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, "")
      .replace(/\s/g, "-")
  )

describe("the guide", () => {
  it("lists each page once in its index, which the README links", () => {
    const listed = [...text("examples/guide/README.md").matchAll(/^\| \[.*?\]\((.*?)\)/gm)].map(([, page]) => page)
    assert.sameMembers([...listed, "README.md"], readdirSync(join(root, "examples/guide")))
    assert.include(text("README.md"), "](examples/guide/README.md)")
  })
})

describe("the README", () => {
  it("shows pictures that exist", () => {
    const pictures = [...text("README.md").matchAll(/ src(?:set)?="(.*?)"/g)].map(([, file = ""]) => file)
    assert.isNotEmpty(pictures)
    for (const file of pictures) assert.isTrue(existsSync(join(root, file)), file)
  })
})

describe("the documents", () => {
  for (const file of documents) {
    it(`${file}: its links have targets`, () => {
      for (const [, link = ""] of text(file).matchAll(/\]\(([^)\s]+)\)/g)) {
        if (/^https?:/.test(link)) continue
        const [path = "", anchor] = link.split("#")
        const target = path === "" ? file : join(dirname(file), path)
        assert.isTrue(existsSync(join(root, target)), link)
        if (anchor !== undefined) assert.include(anchors(target), anchor, link)
      }
    })
  }

  for (const file of documents) {
    it(`${file}: its code is no wider than the page`, () => {
      const code = [...text(file).matchAll(/^```\w*\n(.*?)^```$/gms)].flatMap(([, lines = ""]) => lines.split("\n"))
      assert.deepStrictEqual(
        code.filter((line) => line.length > widest),
        []
      )
    })
  }

  const maps = ["", "cache/", "outbox/", "client/", "core/", "redis/"].map((part) => `src/${part}README.md`)
  for (const file of [...maps, ".github/CONTRIBUTING.md"]) {
    it(`${file}: the files that it names exist`, () => {
      const named = [...text(file).matchAll(/`((?:[a-z]+\/)+\w[\w.-]*\.\w+)`/gi)].map(([, name = ""]) => name)
      assert.isNotEmpty(named)
      for (const name of named) {
        assert.isTrue(
          [name, join("src", name), join(dirname(file), name)].some((path) => existsSync(join(root, path))),
          name
        )
      }
    })
  }
})
