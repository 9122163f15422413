/** For tests whose processes are layers. */
import { registry } from "../../src/pgcache/read/DuplicateNames.ts"

/** Defines queries of `PgCache` as another process would, in which their names are not taken. Give them their own layer. */
export const inOwnProcess = <A>(define: () => A): A => {
  const { byName } = registry
  registry.byName = new Map()
  try {
    return define()
  } finally {
    registry.byName = byName
  }
}
