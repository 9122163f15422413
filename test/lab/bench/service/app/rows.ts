/** The schemas of the queries' rows. Queries give times as text, so one schema decodes a row and its cached JSON. */
import * as Schema from "effect/Schema"

export const Id = Schema.String.pipe(Schema.brand("Id"))
export const Answer = Schema.Literals(["yes", "no", "maybe"])

const Names = Schema.Array(Schema.String)
const person = { member_id: Id, name: Schema.String, avatar: Schema.NullOr(Schema.String) }

export const Session = Schema.Struct({ user_id: Id, ends: Schema.DateFromString })

export const User = Schema.Struct({
  id: Id,
  name: Schema.String,
  email: Schema.String,
  avatar: Schema.NullOr(Schema.String),
  locale: Schema.Literals(["en", "pt"]),
  created: Schema.DateFromString
})

export const Membership = Schema.Struct({ id: Id, roles: Names, permissions: Names, squad_ids: Schema.Array(Id) })

export const Club = Schema.Struct({
  id: Id,
  name: Schema.String,
  about: Schema.String,
  founded: Schema.DateFromString,
  time_zone: Schema.String,
  least_players: Schema.Int,
  reminder_hours: Schema.Int
})

export const ClubOfUser = Schema.Struct({ club_id: Id, name: Schema.String, joined: Schema.DateFromString })

export const Member = Schema.Struct({
  ...person,
  user_id: Id,
  email: Schema.String,
  shirt: Schema.NullOr(Schema.Int),
  joined: Schema.DateFromString,
  roles: Names,
  permissions: Names
})

export const Squad = Schema.Struct({ id: Id, name: Schema.String, colour: Schema.String, members: Schema.Int })

export const Event = Schema.Struct({
  id: Id,
  club_id: Id,
  kind: Schema.Literals(["training", "match", "meeting"]),
  title: Schema.String,
  details: Schema.NullOr(Schema.String),
  starts: Schema.DateFromString,
  ends: Schema.DateFromString,
  is_cancelled: Schema.Boolean,
  venue_id: Id,
  venue: Schema.String,
  address: Schema.String,
  squad_id: Id,
  squad: Schema.String
})

export const Person = Schema.Struct(person)
export const Reply = Schema.Struct({ ...person, answer: Answer, note: Schema.NullOr(Schema.String) })
export const OwnReply = Schema.Struct({ event_id: Id, answer: Answer })
export const Count = Schema.Struct({ answer: Answer, count: Schema.Int })

const totals = { activities: Schema.Int, minutes: Schema.Int, points: Schema.Int, latest: Schema.DateFromString }

export const Statistic = Schema.Struct({ sport_id: Id, sport: Schema.String, ...totals })
export const Rank = Schema.Struct({ ...person, rank: Schema.Int, days: Schema.Int, ...totals })
export const Badge = Schema.Struct({ name: Schema.String, level: Schema.Int })

/** A comment or a notification. */
export const Message = Schema.Struct({ number: Schema.Int, text: Schema.String })

/** A row of a query that only finds ids. */
export const Found = Schema.Struct({ id: Id })
