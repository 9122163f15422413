/** On an audited layer, a load that names a row's children by their own ids gets a warning, and its test passes. */

import { describe, expect, it, layer } from "@effect/vitest"
import { eq, relations } from "drizzle-orm"
import { integer, pgTable } from "drizzle-orm/pg-core"
import { drizzle } from "drizzle-orm/pglite"
import { Effect, Layer, type Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.ts"
import { recorder } from "../support/recorder.ts"
import * as Drivers from "./drivers/support.ts"
import { isolated, isStarted, noPolls, run, serverLayer, startIdle, track } from "./support.ts"
import { load, patience, reportOf, storeOf } from "./whereAudits.ts"

const schema = [
  "drop schema if exists archive cascade",
  "create schema archive",
  "create table artists (id int primary key)",
  "create table albums (id int primary key, artist_id int references artists)",
  "create table songs (id int primary key, album_id int references albums, singer int references artists, code int unique)",
  "create table comments (id int primary key, album_id int references albums, parent_id int references comments)",
  "create table covers (album_id int primary key references albums)",
  "create table discs (album_id int references albums, number int, primary key (album_id, number))",
  "create table sides (id int primary key, album_id int, disc int, foreign key (album_id, disc) references discs)",
  "create table offers (shop int, number int, album_id int references albums, primary key (shop, number))",
  "create table charts (id int primary key, song_id int references songs)",
  "create table plays (play int, year int, album_id int references albums, primary key (play, year)) partition by list (year)",
  "create table early_plays partition of plays for values in (1)",
  "create table late_plays partition of plays for values in (2)",
  "create table likes (id int primary key, play int, year int, foreign key (play, year) references plays)",
  "create table sales (id int primary key, album_id int) partition by range (id)",
  "create table all_sales partition of sales (foreign key (album_id) references albums) default",
  "create table archive.albums (id int primary key)",
  'create table archive.songs (id int primary key, "albumId" int references archive.albums)',
  "create view tracks as select * from songs",
  "insert into artists values (1), (2)",
  "insert into albums values (1, 1), (2, 2)",
  "insert into songs values (1, 1, 1, 1), (2, 1, 1, 2), (3, 2, 2, 3)"
]

const id = "integer"
const t = {
  artists: Outbox.table("artists", { id }),
  albums: Outbox.table("albums", { id }),
  songs: Outbox.table("songs", { id, album_id: id, code: id }),
  comments: Outbox.table("comments", { id }),
  covers: Outbox.table("covers", { album_id: id }),
  discs: Outbox.table("discs", { album_id: id, number: id }),
  sides: Outbox.table("sides", { id }),
  offers: Outbox.table("offers", { shop: id, number: id }),
  charts: Outbox.table("charts", { id }),
  plays: Outbox.table("plays", { play: id, year: id }),
  likes: Outbox.table("likes", { id }),
  sales: Outbox.table("sales", { id }),
  oldAlbums: Outbox.table("albums", { id }, { schema: "archive" }),
  oldSongs: Outbox.table("songs", { id }, { schema: "archive" })
}
const tables = Object.values(t)

const album = t.albums.where({ id: 1 })
const ownIds = t.songs.where({ id: [1, 2] })
const none = { id: [] }
const joined = (table: string) => `select c.* from albums as a join ${table} as c on album_id = a.id where a.id = 1`
const ofSongs = "songs: album_id"

/** The steps of a load, which are queries and declarations, and the tables and columns that its warnings name. */
const loads: Record<string, readonly [steps: ReadonlyArray<string | Outbox.Rows>, ...warnings: Array<string>]> = {
  "children by their own ids": [[album, joined("songs"), ownIds], ofSongs],
  "children by their parent": [[album, joined("songs"), t.songs.where({ album_id: 1 })]],
  "children by both": [[album, joined("songs"), ownIds, t.songs.where({ album_id: 1 })]],
  "children by all": [[album, joined("songs"), ownIds, t.songs.all]],
  "children by another column": [[album, joined("songs"), t.songs.where({ code: [1, 2] })]],
  "everything after the query": [[joined("songs"), ownIds, album], ofSongs],
  "ids that are known before": [[ownIds, joined("songs"), album]],
  "ids that are known before their own query": [
    [album, "select id as songs from albums where id = 1", ownIds, "select * from songs where id in (1, 2)"]
  ],
  "children in a query of their own, and a query after it": [
    [album, "select * from songs where album_id = 1", ownIds, "select * from albums where id = 1"],
    ofSongs
  ],
  "children behind a view": [[album, joined("tracks"), ownIds], ofSongs],
  "no parent": [[t.oldAlbums.all, "select * from songs where album_id = 1", ownIds]],
  "two parents": [[album, t.artists.all, joined("songs"), ownIds], "songs: album_id or singer"],
  "a chain of parents": [
    [
      t.charts.all,
      "select * from charts join songs on songs.id = song_id join albums on albums.id = album_id",
      ownIds,
      album
    ]
  ],
  "two kinds of children, of which one refers to itself": [
    [album, joined("songs"), joined("comments"), ownIds, t.comments.where(none)],
    "comments: album_id",
    ofSongs
  ],
  "only a reference to itself": [[t.artists.all, "select * from comments", t.comments.where(none)]],
  "a primary key that is the parent's": [[album, joined("covers"), t.covers.where({ album_id: 1 })]],
  "the parent's part of a primary key": [[album, joined("discs"), t.discs.where({ album_id: 1, number: 1 })]],
  "the other part": [[album, joined("discs"), t.discs.where({ number: 1 })], "discs: album_id"],
  "the tenant's part of a primary key": [[album, joined("offers"), t.offers.where({ shop: 1 })]],
  "the row's part": [[album, joined("offers"), t.offers.where({ number: 1 })], "offers: album_id"],
  "a foreign key of two columns": [
    [t.discs.all, "select * from discs natural join sides", t.sides.where(none)],
    "sides: album_id or disc"
  ],
  "partitioned children": [[album, joined("plays"), t.plays.where({ play: 1 })], "plays: album_id"],
  "one partition of them": [[album, joined("late_plays"), t.plays.where({ play: 1 })], "plays: album_id"],
  "the key of their partitions": [[album, joined("plays"), t.plays.where({ year: 1 })]],
  "a partitioned parent": [
    [t.plays.all, "select * from plays natural join likes", t.likes.where(none)],
    "likes: play or year"
  ],
  "a partitioned table that is referred to": [
    [album, t.likes.all, joined("(plays natural join likes)"), t.plays.where({ play: 1 })]
  ],
  "a foreign key of a partition": [[album, joined("sales"), t.sales.where(none)], "sales: album_id"],
  "another schema": [
    [t.oldAlbums.all, "select * from archive.songs", t.oldSongs.where(none)],
    "archive.songs: albumId"
  ],
  "the parent's namesake": [[album, "select * from archive.songs", t.oldSongs.where(none)]]
}

/** What the warnings of a test name. The test must pass. */
const warningsOf = <R>(test: Effect.Effect<unknown, unknown, R>) =>
  Effect.gen(function* () {
    const { layer, lines } = recorder()
    expect(yield* Effect.provide(reportOf(test), layer)).toBe("")
    const pattern = /names rows of the table (\S+) by their own ids.* by a where on (.*?)\. /
    return lines.map(({ text }) => pattern.exec(text)?.slice(1).join(": ") ?? text).sort()
  })

const meetsTable = <R>(query: (text: string) => Effect.Effect<unknown, unknown, R>) =>
  Effect.gen(function* () {
    for (const [name, [steps, ...expected]] of Object.entries(loads)) {
      const test = load(...steps.map((step) => (typeof step === "string" ? query(step) : Outbox.reads(step))))
      expect.soft(yield* warningsOf(test), name).toEqual(expected)
    }
  })

const withDriver = <D extends Outbox.Driver, R>(
  connect: Effect.Effect<D, never, R>,
  test: (driver: D) => Effect.Effect<void, unknown, GhostDB | Scope.Scope>
) =>
  Drivers.withCache(
    () =>
      Effect.gen(function* () {
        const raw = yield* connect
        for (const text of [...schema, Outbox.migration(tables)]) yield* Drivers.promised(() => Drivers.exec(raw, text))
        const driver: Outbox.Driver = yield* Drivers.secondPool(raw)
        yield* Effect.andThen(Layer.build(Outbox.layer(tables, { ...noPolls, driver })), isStarted)
        yield* test(Outbox.driver(raw))
      }),
    GhostDB.audited(TestCluster.layer())
  )

describe.skipIf(!Postgres.isInstalled)("kinds of relation", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    const switchOn = Effect.flatMap(GhostDB, (db) => Layer.build(GhostDB.audited(Layer.succeed(GhostDB, db))))
    const query = (text: string) => Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe(text))
    it.effect(
      "on Effect's SqlClient",
      () =>
        isolated({ pool: { maxConnections: 1 } })(
          Effect.all([switchOn, run(...schema), track, startIdle(tables), meetsTable(query)])
        ),
      patience
    )

    const onDriver = (driver: Outbox.Driver) => meetsTable((text) => Drivers.promised(() => Drivers.exec(driver, text)))
    it.effect("on a Pool of pg", () => withDriver(Drivers.drivers["a Pool of pg"], onDriver), patience)
    it.effect("on postgres.js", () => withDriver(Drivers.drivers["postgres.js"], onDriver), patience)
  })
})

it.live(
  "Drizzle's with gives one warning for each store, and none towards a parent",
  () =>
    withDriver(Drivers.pglite, (client) =>
      Effect.gen(function* () {
        const albums = pgTable("albums", { id: integer().primaryKey() })
        const songs = pgTable("songs", { id: integer().primaryKey(), album_id: integer() })
        const down = relations(albums, ({ many }) => ({ songs: many(songs) }))
        const up = relations(songs, ({ one }) => ({
          album: one(albums, { fields: [songs.album_id], references: [albums.id] })
        }))
        const { query } = drizzle({ client, schema: { albums, songs, down, up } })

        const withSongs = (id: number) =>
          Effect.gen(function* () {
            yield* Outbox.reads(t.albums.where({ id }))
            const found = yield* Drivers.promised(() =>
              query.albums.findFirst({ where: eq(albums.id, id), with: { songs: true } })
            )
            yield* Outbox.reads(t.songs.where({ id: found!.songs.map(({ id }) => id) }))
            return "value"
          })
        const both = (store = storeOf()) => Effect.forEach([1, 2], (id) => store.getOrElse(id, withSongs(id)))
        expect(yield* warningsOf(both())).toEqual([ofSongs])
        expect(yield* warningsOf(both(storeOf({ audit: { tables: false } })))).toEqual([])

        const withAlbum = Drivers.promised(() =>
          query.songs.findFirst({ where: eq(songs.id, 1), with: { album: true } })
        )
        expect(yield* warningsOf(load(Outbox.reads(ownIds), withAlbum, Outbox.reads(album)))).toEqual([])
        expect(yield* warningsOf(GhostDB.withNamespace(both(), "acme"))).toEqual([ofSongs])
      })
    ),
  patience
)
