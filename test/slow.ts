/**
 * The test files that `npm test` leaves to `npm run test:all`, by the start of their paths. This list alone draws the
 * line: the stage `servers` of `.ci/run` runs whatever `npm test` has not.
 */
export const slow: ReadonlyArray<string> = [
  // These need Redis or PostgreSQL.
  "test/redis/",
  "test/database/",
  "test/outbox/",
  "examples/web-service/",

  // These run a compiler, earlier releases, or programs in processes of their own.
  "test/types.",
  "test/entry-points.",
  "test/examples.",
  "test/client/misuse.",
  "test/docs/readme.",
  "test/docs/reference.",
  "test/lab/effect4/",
  "test/released/",
  "test/cli/",

  // These wait for real sockets and files, or put them under load.
  "test/pressure/",
  "test/growth.",
  "test/cache/first-program.",
  "test/cache/growth.",
  "test/cache/stampede.",
  "test/cache/uninterruptible.",
  "test/client/blocked.",
  "test/client/endless-replies.",
  "test/client/hostile-nodes.",
  "test/client/interruption.",
  "test/client/many.",
  "test/client/oversized.",
  "test/discovery/removals.",
  "test/discovery/watch-file.",
  "test/discovery/watch-url.",
  "test/http/ReplyParser.against-undici.",
  "test/raft/leader-stopped-under-load.",
  "test/raft/leadership-over-http.",
  "test/server/NodeServer.",
  "test/transport/flow-control.",
  "test/transport/recovery.",
  "test/transport/slow.",
  "test/transport/SocketTransport.",

  // These fill the memory or the disk of a node for production.
  "test/server/eviction.",
  "test/server/Listener.",
  "test/server/NodeSnapshot.",
  "test/server/OffHeapKeyspace.",
  "test/server/sizing.",
  "test/server/slips.",
  "test/server/StandaloneNode.",
  "test/server/WrittenSince.",

  // These run in memory, but try so many cases that they are among the longest.
  "test/cluster/trouble.",
  "test/server/RaftGroup.",

  // These repeat a quick file with more seeds, or a contract on other implementations.
  "test/simulation.more.",
  "test/cache/store-contract.more.",
  "test/client/service.more.",
  "test/transport/transport.more."
]
