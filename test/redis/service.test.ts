import { describe } from "@effect/vitest"
import { contract } from "../client/service.contract.js"
import { onRedis } from "./observed.js"
import { isInstalled } from "./programs.js"

describe.skipIf(!isInstalled)("real servers", () => {
  for (const [name, layer] of onRedis) {
    contract(name, { dialect: "v2", size: name === "a Redis cluster" ? 3 : 1, servers: "real", layer })
  }
})
