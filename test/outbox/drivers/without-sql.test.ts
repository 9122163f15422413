/** With a driver, the outbox needs no `@effect/sql`. It finds two things of that package by their keys. */
import { SqlClient, Statement } from "@effect/sql"
import { expect, it } from "@effect/vitest"
import { build } from "esbuild"
import * as Transformer from "../../../src/tables/audit/Transformer.js"
import { clientTag } from "../../../src/tables/connection/ClientTag.js"

it("the outbox imports nothing but Effect", async () => {
  const options = { bundle: true, format: "esm", packages: "external", write: false, metafile: true } as const
  const { metafile } = await build({ ...options, entryPoints: ["src/outbox/Outbox.ts"] })
  const imports = Object.values(metafile.outputs).flatMap(({ imports }) =>
    imports.map(({ path }) => path.split("/")[0])
  )
  expect(new Set(imports)).toEqual(new Set(["effect"]))
})

it("the keys are those of @effect/sql", () => {
  expect(clientTag.key).toBe(SqlClient.SqlClient.key)
  expect(Transformer.current).toBe(Statement.currentTransformer)
})
