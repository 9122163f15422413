/** The configuration with which Stryker runs the tests of a job. */
import { defineConfig } from "vitest/config"
import all from "../../../vitest.config.js"
import * as Job from "./job.js"

const { tests } = Job.read("request")

/** Without these folders, the cases that need a server are skipped: they repeat others, and take longer. */
const needsServers = tests.some((file) => /^test\/(database|outbox|redis)\//.test(file))

export default defineConfig({
  ...all,
  test: {
    ...all.test,
    include: [...tests],
    env: needsServers ? {} : { PATH: "", REDIS_SERVER: "" },
    globalSetup: ["./test/globalSetup.ts"],
    reporters: [{}],
    poolOptions: { forks: { isolate: false } },
    maxWorkers: 1,
    minWorkers: 1
  }
})
