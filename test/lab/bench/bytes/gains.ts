/**
 * The lines that allocate less than in the previous release, each with its ratio. The check holds them to it, so that a
 * gain is not lost unnoticed. Each release empties this record.
 */
export const gains: Readonly<Record<string, number>> = {
  "service: plain layer, 0 % writes": 0.98,
  "service: shared queries, 0 % writes": 0.96,
  "service: local queries, 0 % writes": 0.96,
  "service: shared queries, 3 nodes, 0 % writes": 0.97,
  "service: local queries, 30 % writes": 0.98,
  "a local miss": 0.95,
  "a shared miss": 0.96,
  "six local hits": 0.9,
  "six shared hits": 0.9,
  "PgCache: a hit with its own confirmation": 0.92,
  "PgCache: six hits with one confirmation": 0.88,
  "hit of a record": 0.93,
  "hit of a list": 0.91,
  "hit with two tags": 0.97,
  "miss of a record": 0.9,
  "miss with two tags": 0.93,
  "near hit of a record": 0.86,
  "near hit of a list": 0.8,
  "near hit of a list, with `shareValues`": 0.87,
  "rate limit": 0.98,
  "write of a record": 0.98,
  "hit of a record, on a node": 0.92,
  "the client's `get`, on a node": 0.95,
  "declared tables: hit of one row": 0.97,
  "declared tables: hit of a join": 0.96,
  "declared tables: hit, joined rows named": 0.98,
  "declared tables: near hit": 0.83,
  "declared tables: miss after a write": 0.97,
  "declared tables: miss after a write, behind a consistent near cache": 0.98
}
