/** The private members of node-postgres that the cache's wrapper of that driver uses. */

interface Client {
  readonly user?: string
  readonly processID?: unknown
  readonly _queryable?: boolean
}

/**
 * The process ids of a pool's working connections, or undefined once it has ended. The pool's events would tell too
 * late of a connection that it closes. Without the private members, the list is empty. It is also empty if the user's
 * name has a dot, which indicates Supavisor: that pooler makes up ids that look real.
 */
export const backendPidsOf = (pool: object): ReadonlyArray<number> | undefined => {
  const { _clients = [], ending }: { _clients?: ReadonlyArray<Client>; ending?: boolean } = pool
  if (ending === true) return undefined
  return _clients.flatMap(({ _queryable, processID, user }) =>
    _queryable && !user?.includes(".") && typeof processID === "number" ? processID : []
  )
}
