/** Kinds of query, each with a right declaration and with mistakes, for the audit of `where` and of ignored columns. */
import { Record, Redacted } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"

export const todos = Outbox.table("todos", { id: "integer", org_id: "integer", author: "integer", parent: "integer" })
export const people = Outbox.table("people", { id: "integer" })
const teams = Outbox.table("teams", { id: "integer" })
const sessions = Outbox.table("sessions", { token: "secret", key: "secret", id: "uuid", mood: "text", name: "text" })
const posts = Outbox.table("Post", { authorId: "integer", id: "integer" })
const archive = Outbox.table("todos", { org_id: "integer", id: "integer" }, { schema: "archive" })
const events = Outbox.table("events", { org_id: "integer", id: "integer" })
const early = Outbox.table("early", { id: "integer" })
const notes = Outbox.table("notes", { org_id: "integer", id: "integer" })
/** Its column is no integer, so a load depends on the whole table whatever its `where` says. */
const prices = Outbox.table("prices", { amount: "integer" })
const players = Outbox.table("players", { club: "integer" }, { ignoredColumns: ["seen", "Hits"] })
/** A second declaration, whose triggers do record `Hits`, but only for the readers by `id` and those of all rows. */
const playersById = Outbox.table("players", { id: "integer" }, { ignoredColumns: ["seen"] })

export const tables = [
  todos,
  people,
  teams,
  sessions,
  posts,
  archive,
  events,
  early,
  notes,
  prices,
  players,
  playersById
]

const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
const odd = "it's a \\ $1 = é/;"
export const secret = "hush"

export const schema = `
  create table teams (id int primary key, title text);
  insert into teams select id, 'team ' || id from generate_series(1, 30) as id;
  create table people (id int primary key, name text, team int not null default 1 references teams, boss int);
  insert into people select id, 'person ' || id, id from generate_series(1, 30) as id;
  create table todos (id int primary key, org_id int, author int references people, parent int, rank int, weight float8);
  insert into todos select id, 7 + id % 2, 31 - id, nullif(id - 2, 0), 0, 10 ^ (id % 7) / 3 from generate_series(2, 29) as id;
  create type mood as enum ('glad', 'sad');
  create table sessions (id uuid, token text, key uuid, mood mood, name varchar(400));
  insert into sessions values ('${uuid}', '${secret}', '${uuid}', 'glad', $$${odd}$$), (null, 'other', null, 'sad', repeat('x', 300));
  create table "Post" (id int, "authorId" int);
  insert into "Post" values (1, 2), (3, 4);
  create schema archive;
  create table archive.todos as select 1 as id, 9 as org_id;
  create table events (id int, org_id int) partition by range (id);
  create table early partition of events for values from (0) to (10);
  insert into events values (1, 7), (2, 8);
  create table players (id int primary key, club int, name text, seen timestamptz, "Hits" int);
  create function label(players) returns text language sql stable as 'select $1.name';
  create view sightings as select club, seen from players;
  create view listed as select * from todos;
  create table prices as select 1.5 as amount;
  create table notes as select * from events;
  alter table notes enable row level security;
  create policy own on notes using (org_id = current_setting('app.org')::int);
  do $$ begin create role tenant; exception when duplicate_object then null; end $$;
  grant usage on schema public to tenant;
  grant select on notes to tenant`

export type Row = Readonly<Record<string, number>>

/** What a load declares, given the rows of its last statement. */
export type Declare = (rows: ReadonlyArray<Row>) => ReadonlyArray<Outbox.Rows>

export type Statement = readonly [text: string, ...parameters: ReadonlyArray<string | number>]

export interface Kind {
  /** The load's statements. Several run in a transaction. */
  readonly statements: ReadonlyArray<Statement>
  /** It is absent if the mistake is in the query. */
  readonly right?: Declare
  /** Each mistake with the table and the columns that its report names, or with "" if the audit cannot tell. */
  readonly wrong: Readonly<Record<string, readonly [Declare, report: string]>>
}

const only =
  (...rows: ReadonlyArray<Outbox.Rows>): Declare =>
  () =>
    rows

/** Statements that read the rows of `table` whose `org_id` is `value`. */
const byOrg = (statements: Kind["statements"], table: typeof events = todos, name = "todos", value = 7): Kind => ({
  statements,
  right: only(table.where({ org_id: value })),
  wrong: {
    value: [only(table.where({ org_id: value + 1 })), name && `${name}: org_id`],
    column: [only(table.where({ id: value })), name && `${name}: id`]
  }
})

const ofOrg = (text: string) => byOrg([[text, 7]])

const unseen = (text: string) => byOrg([[text, 7]], todos, "")

const org = todos.where({ org_id: 7 })

const found =
  (column: string): Declare =>
  (rows) => [org, people.where({ id: rows.map((row) => row[column] ?? null) })]

/** A join whose people are named after the query. */
const joined = (text: string, report = "people: id"): Kind => ({
  statements: [[text, 7]],
  right: found("author"),
  wrong: {
    "keys of another column": [found("org_id"), report],
    "no keys": [only(org, people.where({ id: [] })), report]
  }
})

const join = "from todos join people on people.id = author where org_id = $1"

const ofSession = (column: string, value: string, right: Outbox.Rows, wrong: Outbox.Rows): Kind => ({
  statements: [[`select * from sessions where ${column} = $1`, value]],
  right: only(right),
  wrong: { value: [only(wrong), `sessions: ${column}`] }
})

const asTenant = (role: Statement): Kind["statements"] => [
  role,
  ["select set_config('app.org', $1, true)", "7"],
  ["select * from notes"]
]

/** A kind whose load first makes a query that is rightly declared, so that its settings come between two queries. */
const afterQuery = ({ right, statements, wrong }: Kind): Kind => {
  const withPerson =
    (declare: Declare): Declare =>
    (rows) => [people.where({ id: 1 }), ...declare(rows)]
  return {
    statements: [["select name from people where id = $1", 1], ...statements],
    ...(right && { right: withPerson(right) }),
    wrong: Record.map(wrong, ([declare, report]) => [withPerson(declare), report] as const)
  }
}

const inArchive = byOrg(
  [["set local search_path = archive"], ["select org_id from todos where org_id = $1", 9]],
  archive,
  "todos",
  9
)

const underPolicy = byOrg(asTenant(["set local role tenant"]), notes, "notes")

const ofClub = only(players.where({ club: 7 }), teams.all)

/** Queries on a table without rows, each with the ignored columns that the audit finds. */
const ignoredIn: Readonly<Record<string, string>> = {
  "select name from players where club = $1": "",
  "select count(*)::int from players where club = $1": "",
  "select name as seen, 'seen' from players where club = $1 order by seen -- seen": "",
  "select title from teams where exists (select * from players where club = $1)": "",
  "select json_agg(name) from (select * from players where club = $1 limit 3) as own": "",
  "select teams.* from players join teams on teams.id = club where club = $1": "",
  "select id, name, count(*)::int from players where club = $1 group by id": "",
  "select xmin::text, name from players where club = $1": "xmin",
  "select seen from sightings where club = $1": "seen",
  "select seen from players where club = $1": "seen",
  "select a from players p (a, b) where b = $1": "Hits",
  "select d from players p (a, b, c, d) where b = $1": "Hits",
  "select label(p), seen from players p where club = $1": "seen",
  "select seen as advisory from players where club = $1": "seen",
  "values ((select max(seen) from players where club = $1))": "seen",
  'select "public"."players"."Hits" from "public"."players" where club = $1 for update': "",
  "select * from players where club = $1": "Hits, seen",
  "select p.* from players p join teams on teams.id = club where club = $1": "Hits, seen",
  "select json_agg(p) from players p where club = $1": "Hits, seen",
  "select to_jsonb(p) ->> 'seen' from players p where club = $1": "Hits, seen",
  "select name from players where club = $1 and seen is null": "seen",
  "select name from players where club = $1 and (true or seen is null)": "",
  "select name from players where club = $1 order by seen limit 1": "seen",
  "select (select max(seen) from players where club = $1) from (select now() as seen) as other": "seen",
  "with own as (select * from players where club = $1) select seen from own": "seen",
  "select count(*)::int from (select distinct * from players where club = $1) as own": "Hits, seen",
  "select id, name, max(seen) from players where club = $1 group by id": "seen",
  "select p.*, count(*)::int from players p where club = $1 group by id": "Hits, seen"
}

const ofIgnored = ([text, columns]: readonly [string, string]): readonly [string, Kind] => [
  text,
  { statements: [[text, 7]], wrong: { "ignored columns": [ofClub, columns && `players: ignored ${columns}`] } }
]

export const kinds: Readonly<Record<string, Kind>> = {
  ...Object.fromEntries(Object.entries(ignoredIn).map(ofIgnored)),
  "a column that only one declaration ignores": {
    statements: [['select "Hits" from players where id = 1 and club = 7']],
    right: only(playersById.where({ id: 1 })),
    wrong: { "the other declaration": [ofClub, ""], all: [only(players.all), ""] }
  },
  "an ignored column in a later query": {
    statements: [["select xmin::text from players"], ["table players"]],
    wrong: { all: [only(players.all), "players: ignored xmin"] }
  },
  "a filter": ofOrg("select * from todos where org_id = $1"),
  "a count": ofOrg("select count(*)::int from todos where org_id = $1"),
  "a limit without an order": ofOrg("select id from todos where org_id = $1 limit 3"),
  "a limit among ties": ofOrg("select id from todos where org_id = $1 order by rank limit 3"),
  "distinct on": ofOrg("select distinct on (rank) id from todos where org_id = $1"),
  "aggregates without an order": ofOrg("select json_agg(todos), array_agg(id) from todos where org_id = $1"),
  "a sum of floats": ofOrg("select sum(weight) from todos where org_id = $1"),
  "now()": ofOrg("select now(), count(*)::int from todos where org_id = $1"),
  "volatile values": ofOrg("select clock_timestamp(), random(), md5(random()::text) from todos where org_id = $1"),
  "a random order": ofOrg("select id from todos where org_id = $1 order by random() limit 2"),
  "a random filter": { ...ofOrg("select id from todos where org_id = $1 and random() < 0.5"), wrong: {} },
  "a volatile value in the only row": unseen("select random(), count(*)::int from todos where org_id = $1"),
  "a with": ofOrg("with own as (select * from todos where org_id = $1) select * from own"),
  "a with of the table's name": ofOrg("with todos as (select * from todos where org_id = $1) select * from todos"),
  "a recursive with": ofOrg(`with recursive line as (select id from todos where org_id = $1 and parent is null
    union select todos.id from todos join line on parent = line.id) select * from line`),
  "for update": ofOrg("select id from todos where org_id = $1 for update of todos skip locked"),
  "a semicolon and comments": ofOrg("/* ; */ select id from todos where org_id = $1; -- the end"),
  "a comment at the end": ofOrg("select id from todos where org_id = $1 -- the end"),
  "capitals and a schema": ofOrg("SELECT Public.Todos.id FROM PUBLIC . TODOS WHERE org_id = $1"),
  "a view": unseen("select * from listed where org_id = $1"),
  "a group by the primary key": unseen("select id, rank from todos where org_id = $1 group by id"),
  "a system column, and then a filter": byOrg([
    ["select xmin::text from todos where org_id = $1", 7],
    ["select id from todos where org_id = $1", 7]
  ]),
  "a table in another schema": byOrg(
    [['select "todos"."id" from "archive"."todos" where "archive"."todos"."org_id" = $1', 9]],
    archive,
    "archive.todos",
    9
  ),
  "a search_path": inArchive,
  partitions: byOrg([["select * from events where org_id = $1", 7]], events, "events"),
  "a policy, after set role": underPolicy,
  "a policy, after set_config": byOrg(asTenant(["select set_config('role', $1, true)", "tenant"]), notes, "notes"),
  "a search_path between two queries": afterQuery(inArchive),
  "a role between two queries": afterQuery(underPolicy),
  "a set_config between two queries": afterQuery(
    byOrg([
      ["select set_config('app.org', $1, true)", "7"],
      ["select id from todos where org_id = current_setting('app.org')::int"]
    ])
  ),

  "Prisma's names": {
    statements: [
      ['SELECT "public"."Post"."id" FROM "public"."Post" WHERE "public"."Post"."authorId" = $1 OFFSET 0', 2]
    ],
    right: only(posts.where({ authorId: 2 })),
    wrong: {
      value: [only(posts.where({ authorId: 4 })), '"Post": authorId'],
      column: [only(posts.where({ id: 2 })), '"Post": id']
    }
  },
  "a later page of a chain of joins": {
    statements: [
      [
        `select author, name, team, title from todos join people on people.id = author join teams on teams.id = team
          where org_id = $1 order by todos.id limit 2 offset 2`,
        7
      ]
    ],
    right: (rows) => [...found("author")(rows), teams.where({ id: rows.map(({ team }) => team ?? null) })],
    wrong: {
      "no people": [only(org, people.where({ id: [] }), teams.all), "people: id"],
      "no teams": [(rows) => [...found("author")(rows), teams.where({ id: [] })], "teams: id"]
    }
  },
  "a list": {
    statements: [["select * from todos where id in ($1, $2)", 2, 3]],
    right: only(todos.where({ id: [2, 3] })),
    wrong: { short: [only(todos.where({ id: [2] })), "todos: id"], empty: [only(todos.where({ id: [] })), "todos: id"] }
  },
  null: {
    statements: [["select * from todos where parent is null"]],
    right: only(todos.where({ parent: null })),
    wrong: { value: [only(todos.where({ parent: 0 })), "todos: parent"] }
  },
  "either of two columns": {
    statements: [["select * from todos where id = $1 or parent = $1", 4]],
    right: only(todos.where({ id: 4, parent: 4 })),
    wrong: {
      "one column": [only(todos.where({ id: 4 })), "todos: id"],
      value: [only(todos.where({ id: 4, parent: 5 })), "todos: id, parent"]
    }
  },
  "a self-join": {
    statements: [["select child.id from todos join todos as child on child.parent = todos.id where todos.id = $1", 4]],
    right: only(todos.where({ id: 4 }), todos.where({ parent: 4 })),
    wrong: { "one declaration": [only(todos.where({ parent: 4 })), "todos: parent"] }
  },
  "one text with other parameters": {
    statements: [7, 8].map((id) => ["select * from todos where org_id = $1", id]),
    right: only(org, todos.where({ org_id: 8 })),
    wrong: { "only the first": [only(org), "todos: org_id"] }
  },
  "no rows": { ...byOrg([["select * from todos where org_id = $1", 1]], todos, "", 1) },
  "a where beside all": { ...ofOrg("select * from todos where org_id <> $1"), right: only(org, todos.all), wrong: {} },
  "a value of uncertain spelling": {
    statements: [["select * from todos where org_id = $1", "007"]],
    right: only(todos.where({ org_id: "007" })),
    wrong: {}
  },
  "a column of another type": {
    statements: [["select * from prices"]],
    right: only(prices.where({ amount: 1 })),
    wrong: {}
  },
  "a partition that its parent covers": {
    statements: [["select * from early"]],
    right: only(early.where({ id: 1 }), events.all),
    wrong: {}
  },
  "two tables of one name": {
    statements: [["select (select count(*)::int from archive.todos where org_id = 9), id from todos where org_id = 7"]],
    right: only(archive.where({ org_id: 9 }), org),
    wrong: { value: [only(archive.where({ org_id: 9 }), todos.where({ org_id: 9 })), "todos: org_id"] }
  },

  "a uuid": ofSession("id", uuid, sessions.where({ id: uuid.toUpperCase() }), sessions.where({ id: null })),
  "an enum": ofSession("mood", "glad", sessions.where({ mood: "glad" }), sessions.where({ mood: "sad" })),
  "an odd text": ofSession("name", odd, sessions.where({ name: odd }), sessions.where({ name: `${odd}'` })),
  "a long text": ofSession(
    "name",
    "x".repeat(300),
    sessions.where({ name: "x".repeat(300) }),
    sessions.where({ name: "y".repeat(300) })
  ),
  "a secret": ofSession(
    "token",
    secret,
    sessions.where({ token: Redacted.make(secret) }),
    sessions.where({ token: `${secret}!` })
  ),
  "a secret uuid": ofSession("key", uuid, sessions.where({ key: uuid.toUpperCase() }), sessions.where({ key: secret })),

  "a join": joined(`select org_id, author, name ${join}`),
  "a join with a limit among ties": joined(`select org_id, author, name ${join} order by rank limit 5`, ""),
  "a join with an offset": joined(`select org_id, author, name ${join} order by todos.id limit 3 offset 5`),
  "a join with a total": joined(`select org_id, author, name, count(*) over ()::int ${join} order by todos.id limit 3`),
  "a join in a random order": { ...joined(`select author, name ${join} order by random() limit 2`), wrong: {} },
  "a join after a limit without an order": {
    ...joined(
      `select author, name from (select * from todos where org_id = $1 limit 2) as some_ join people on people.id = author`
    ),
    wrong: {}
  },
  "a lateral join, as in Drizzle's relational queries": joined(`select org_id, author, data from todos left join lateral
    (select json_build_array(name) as data from (select * from people where people.id = author limit 1) as one) as own on true
    where org_id = $1`),
  "a join that groups by the other table's key": joined(`select org_id, author, min(name) ${join} group by todos.id`),
  "a join that filters by the joined table": {
    statements: [[`select author ${join} and boss is null order by name limit 1 offset 2`, 7]],
    right: only(org, people.all),
    wrong: { "the keys found": [found("author"), "people: id"] }
  }
}
