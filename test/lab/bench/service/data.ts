/** The database of a service for sports clubs. It has about 300,000 rows, and each user belongs to one club. */

const clubs = 200

/** So many of each kind belong to one club, and are numbered in a row. */
export const ofClub = { member: 25, event: 30, role: 4, squad: 4, venue: 5, sport: 6 }

const kinds = ["club", "user", "member", "event", "role", "squad", "venue", "sport", "activity"] as const
type Kind = (typeof kinds)[number]

const prefixOf = (kind: Kind) => `c1ab000${kinds.indexOf(kind)}-0000-4000-8000-`

/** The uuid of a row, from its number. A user and a member have the same number. */
export const idOf = (kind: Kind, number: number): string => prefixOf(kind) + String(number).padStart(12, "0")

/** The same in SQL. */
const id = (kind: Kind, number: string) => `('${prefixOf(kind)}' || lpad((${number})::text, 12, '0'))::uuid`

/** The token of a user's session. The database has only its digest. */
export const tokenOf = (user: number): string => `token-${user}`

/** Numbers all rows of a kind as `n`, each with the number of its `club`. */
const all = (kind: keyof typeof ofClub) =>
  `generate_series(0, ${clubs * ofClub[kind] - 1}) n, lateral (select n / ${ofClub[kind]} as club) c`

/** The id of one of the club's rows of a kind. */
const oneOf = (kind: keyof typeof ofClub, choice: string) =>
  id(kind, `club * ${ofClub[kind]} + (${choice}) % ${ofClub[kind]}`)

const [club, member] = [id("club", "club"), id("member", "n")]
const day = (number: string) => `timestamptz '2030-01-01 18:00Z' + (${number}) * interval '24 hours'`

const foreignKeys = Object.entries({
  sessions: ["user"],
  members: ["club", "user"],
  member_roles: ["member", "role"],
  squad_members: ["member", "squad"],
  events: ["club", "venue", "squad"],
  replies: ["event", "member"],
  activities: ["member", "sport"],
  badges: ["member"]
}).flatMap(([table, targets]) =>
  targets.map((to) => `alter table ${table} add foreign key (${to}_id) references ${to}s`)
)

const indexes = [
  ...["members", "roles", "squads", "venues", "sports", "events"].map((table) => `${table} (club_id)`),
  ...["squad_members", "replies", "activities"].map((table) => `${table} (member_id)`),
  "members (user_id)",
  "notifications (user_id)",
  "comments (event_id)"
].map((columns) => `create index on ${columns}`)

/** How many activities {@link seed} gives each member. */
export const seededActivities = 20

/** The answer to an event that {@link seed} gives a member of its club, if any. */
export const seededAnswer = (event: number, member: number): string | undefined => {
  const reply = (member + ofClub.member - (event % ofClub.member)) % ofClub.member
  return reply <= 17 ? ["yes", "yes", "no", "maybe"][(event + reply) % 4] : undefined
}

/** Creates and fills the tables. The last three are never cached, and so are not declared. */
export const seed = `
  create table clubs (id uuid primary key, name text not null, about text not null, founded timestamptz not null);
  insert into clubs select ${club}, 'Athletic Club ' || club, repeat('We train twice a week. ', 5), ${day("-club")}
    from generate_series(0, ${clubs - 1}) club;

  create table club_settings (club_id uuid primary key, time_zone text not null, least_players int not null,
    reminder_hours int not null);
  insert into club_settings select id, 'Europe/Lisbon', 11, 24 from clubs;

  create table users (id uuid primary key, name text not null, email text not null, avatar text, locale text not null,
    created timestamptz not null);
  insert into users select ${id("user", "n")}, 'Player ' || n, 'player.' || n || '@example.org',
    case when n % 4 > 0 then 'https://example.org/avatars/' || md5(n::text) end, 'en', ${day("-n % 900")}
    from ${all("member")};

  create table sessions (digest text primary key, user_id uuid not null, ends timestamptz not null);
  insert into sessions select encode(sha256(('token-' || n)::bytea), 'hex'), ${id("user", "n")}, '2999-01-01Z'
    from ${all("member")};

  create table members (id uuid primary key, club_id uuid not null, user_id uuid not null, shirt int,
    joined timestamptz not null, missed_replies int not null default 0);
  insert into members select ${member}, ${club}, ${id("user", "n")}, nullif(n % 25, 0), ${day("-n % 700")}
    from ${all("member")};

  create table roles (id uuid primary key, club_id uuid not null, name text not null);
  insert into roles select ${id("role", "n")}, ${club}, (array['player', 'captain', 'coach', 'treasurer'])[n % 4 + 1]
    from ${all("role")};

  create table role_permissions (role_id uuid, permission text, primary key (role_id, permission));
  insert into role_permissions select ${id("role", "n")}, subject || ':' || action from ${all("role")},
    unnest(array['club', 'event', 'member', 'activity']) subject, unnest(array['view', 'edit', 'remove']) action
    where action <> 'remove' or n % 4 > 0;

  create table member_roles (member_id uuid, role_id uuid, primary key (member_id, role_id));
  insert into member_roles select ${member}, ${oneOf("role", "r")} from ${all("member")}, generate_series(0, 3) r
    where r = 0 or n % 8 = r;

  create table squads (id uuid primary key, club_id uuid not null, name text not null, colour text not null);
  insert into squads select ${id("squad", "n")}, ${club}, 'Squad ' || n % 4, '#' || left(md5(n::text), 6)
    from ${all("squad")};

  create table squad_members (squad_id uuid, member_id uuid, primary key (squad_id, member_id));
  insert into squad_members select ${oneOf("squad", "n + s")}, ${member} from ${all("member")}, generate_series(0, 1) s;

  create table venues (id uuid primary key, club_id uuid not null, name text not null, address text not null);
  insert into venues select ${id("venue", "n")}, ${club}, 'Field ' || n % 5, n || ' Harbour Road' from ${all("venue")};

  create table events (id uuid primary key, club_id uuid not null, venue_id uuid not null, squad_id uuid not null,
    kind text not null, title text not null, details text, starts timestamptz not null, ends timestamptz not null,
    is_cancelled boolean not null, sync_request int not null default 0);
  insert into events select ${id("event", "n")}, ${club}, ${oneOf("venue", "n")}, ${oneOf("squad", "n")},
    (array['training', 'match', 'meeting'])[n % 3 + 1], 'Session ' || n,
    case when n % 3 > 0 then 'Bring both shirts, and be there a quarter of an hour early.' end,
    ${day("n % 30 * 3")}, ${day("n % 30 * 3 + 0.1")}, n % 30 = 17 from ${all("event")};

  create table replies (event_id uuid, member_id uuid, answer text not null, note text, primary key (event_id, member_id));
  insert into replies select ${id("event", "n")}, ${oneOf("member", "n + r")},
    (array['yes', 'yes', 'no', 'maybe'])[(n + r) % 4 + 1], case when r % 5 = 0 then 'I may be late.' end
    from ${all("event")}, generate_series(0, 17) r;

  create table sports (id uuid primary key, club_id uuid not null, name text not null, points int not null);
  insert into sports select ${id("sport", "n")}, ${club}, 'Discipline ' || n % 6, n % 6 + 1 from ${all("sport")};

  create table activities (id uuid primary key, member_id uuid not null, sport_id uuid not null, minutes int not null,
    day timestamptz not null);
  insert into activities select ${id("activity", "n * 20 + a")}, ${member}, ${oneOf("sport", "n + a * a")},
    20 + (n * 7 + a * 13) % 70, ${day("-(a * 2 + n % 3)")} from ${all("member")}, generate_series(0, 19) a;

  create table badges (member_id uuid, name text, level int not null, primary key (member_id, name));
  insert into badges select ${member}, 'badge ' || b, b from ${all("member")}, generate_series(1, 3) b;

  create table notifications (user_id uuid not null, number int not null, text text not null, is_read boolean not null);
  insert into notifications select ${id("user", "n")}, -k, 'An event has changed.', k > 2
    from ${all("member")}, generate_series(1, 5) k;

  create table comments (event_id uuid not null, number int not null, text text not null);
  insert into comments select ${id("event", "n")}, k, 'Who has room in a car?' from ${all("event")}, generate_series(1, 3) k;

  create table history (subject uuid not null, member_id uuid not null, number int not null, change text not null);

  ${[...indexes, ...foreignKeys].join(";\n")};
  analyze`
