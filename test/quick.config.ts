/** The configuration of `npm test`. `npm run test:all` and `npx vitest` use the one at the top, which leaves nothing out. */
import { defaultExclude, mergeConfig } from "vitest/config"
import all from "../vitest.config.js"
import { slow } from "./slow.js"

export default mergeConfig(all, {
  test: { exclude: [...defaultExclude, ...slow.map((start) => (start.endsWith("/") ? `${start}**` : `${start}*`))] }
})
