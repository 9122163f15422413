import { readFileSync } from "node:fs"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodesFile, Ring } from "effect-ghostdb"
import { advisedReplicas } from "../../src/core/model/NodeList.ts"

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8")

const { version } = JSON.parse(read("package.json"))

describe("the files in examples/deploy", () => {
  it("install this version, and no later one that nobody has tried", () => {
    const named = {
      "ghostdb.service": /effect-ghostdb-(\S+)\.tgz/g,
      Dockerfile: /(?:VERSION=|ghostdb:)([\d.]+)/g,
      "kubernetes.yaml": /\/ghostdb:(\S+)/g
    }
    for (const [file, pattern] of Object.entries(named)) {
      const found = new Set([...read(`examples/deploy/${file}`).matchAll(pattern)].map(([, version]) => version))
      expect([...found], file).toEqual([version])
    }
  })

  it.each([
    ["ghostdb.service", /MemoryMax=(\d+)(\w)/],
    ["compose.yaml", /mem_limit: (\d+)(\w)/],
    ["kubernetes.yaml", /limits:\s+memory: (\d+)(\w)/]
  ])("allow a node what it takes at worst: %s", (file, limit) => {
    const mebibytes = (pattern: RegExp) => {
      const [, size, unit] = pattern.exec(read(`examples/deploy/${file}`)) ?? []
      return Number(size) * (unit?.toLowerCase() === "g" ? 1024 : 1)
    }
    expect(mebibytes(limit)).toBeGreaterThanOrEqual(256 + (9 / 8) * mebibytes(/--memory[", ]+(\d+)(\w)/))
  })

  it.each(["deploy/Dockerfile", "deploy/ghostdb.service", "guide/running-nodes.md"])(
    "install a packed file, since the package is not on npm: %s",
    (file) => {
      const installed = [...read(`examples/${file}`).matchAll(/npm install --global (.*)/g)].map(([, name]) => name)
      expect(installed).toEqual([expect.stringMatching(/^\.?\/\S+\.tgz$/)])
    }
  )

  it("keep the token of Compose in the file that its later commands read, and that git and npm ignore", () => {
    expect(read("examples/deploy/compose.yaml")).toMatch(/test -e \.env \|\| .*GHOSTDB_TOKEN=.* > \.env/)
    expect(read("examples/deploy/.gitignore").split("\n")).toContain(".env")
  })

  it("let a node see the boot id, by which it keeps its entries when it is killed", () => {
    expect(read("examples/deploy/ghostdb.service")).not.toMatch(/^ProcSubset=pid/m)
  })

  it.effect("spell the nodes as the page does", () =>
    Effect.gen(function* () {
      const [, text = ""] = /gdb\.conf: \|\n((?: {4}\S.*\n)+)/.exec(read("examples/deploy/kubernetes.yaml")) ?? []
      const { nodes } = yield* Effect.fromResult(NodesFile.parse("gdb.conf", text))
      expect(nodes.replicas).toBe(advisedReplicas)
      expect([...nodes]).toEqual([0, 1, 2].map((i) => `ghostdb-${i}.ghostdb.NAMESPACE`))
      expect(read("examples/guide/running-nodes.md")).toContain(`\`${nodes[0]}\``)
    })
  )
})

it.effect.each([
  ["deploy/kubernetes.yaml", /gdb\.conf: \|\n((?: {4}\S.*\n)+)/],
  ["deploy/compose.yaml", /((?:# {3}\S.*\n){4})/],
  ["compose.yaml", /printf '(.*)'/]
] as const)("the nodes file of an example gives each node an even share, give or take a fifth: %s", ([file, pattern]) =>
  Effect.gen(function* () {
    const [, text = ""] = pattern.exec(read(`examples/${file}`)) ?? []
    const content = text
      .replaceAll("NAMESPACE", "cache")
      .replaceAll("\\n", "\n")
      .replace(/^# {3}/gm, "")
    const { nodes } = yield* Effect.fromResult(NodesFile.parse(file, content))
    expect([nodes.length, nodes.replicas]).toEqual([3, advisedReplicas])
    for (const share of Ring.shares(Ring.make(nodes, nodes)).values()) expect(Math.abs(3 * share - 1)).toBeLessThan(0.2)
  })
)
