/** The service's nine reading and four writing routes. */
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as Schema from "effect/Schema"
import * as Row from "./rows.ts"

/** The caller may not do this, or what the path names does not exist. */
export class Refused extends Schema.TaggedError<Refused>()("Refused", {}) {}

const InClub = Schema.Struct({ club: Row.Id })
const OfEvent = Schema.Struct({ club: Row.Id, event: Row.Id })
const OfMember = Schema.Struct({ club: Row.Id, member: Row.Id })

/** Each write has a number, which stands in for the clock, so that responses can be compared. */
const numbered = { number: Schema.Int }

const Badges = Schema.Array(Row.Badge)
const Counts = Schema.Array(Row.Count)
const Events = Schema.Array(Row.Event)
const Messages = Schema.Array(Row.Message)
const Ranks = Schema.Array(Row.Rank)
const Statistics = Schema.Array(Row.Statistic)

export const Api = HttpApi.make("clubs").add(
  HttpApiGroup.make("club")
    .add(
      HttpApiEndpoint.get("me", "/clubs/:club/me", {
        params: InClub,
        success: Schema.Struct({
          user: Row.User,
          membership: Row.Membership,
          clubs: Schema.Array(Row.ClubOfUser),
          notifications: Messages
        }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("dashboard", "/clubs/:club/dashboard", {
        params: InClub,
        success: Schema.Struct({
          club: Row.Club,
          next: Events,
          leaders: Ranks,
          statistics: Statistics,
          notifications: Messages
        }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("events", "/clubs/:club/events", {
        params: InClub,
        success: Schema.Struct({ club: Row.Club, events: Events, own: Schema.Array(Row.OwnReply) }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("event", "/clubs/:club/events/:event", {
        params: OfEvent,
        success: Schema.Struct({ club: Row.Club, event: Row.Event, comments: Messages, counts: Counts }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("replies", "/clubs/:club/events/:event/replies", {
        params: OfEvent,
        success: Schema.Struct({
          event: Row.Event,
          replies: Schema.Array(Row.Reply),
          counts: Counts,
          hasEnough: Schema.Boolean
        }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("undecided", "/clubs/:club/events/:event/undecided", {
        params: OfEvent,
        success: Schema.Struct({ event: Row.Event, members: Schema.Array(Row.Person) }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("roster", "/clubs/:club/members", {
        params: InClub,
        success: Schema.Struct({ club: Row.Club, members: Schema.Array(Row.Member), squads: Schema.Array(Row.Squad) }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("member", "/clubs/:club/members/:member", {
        params: OfMember,
        success: Schema.Struct({ member: Row.Member, statistics: Statistics, badges: Badges }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.get("leaderboard", "/clubs/:club/leaderboard", {
        params: InClub,
        success: Schema.Struct({ club: Row.Club, ranks: Ranks }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.put("reply", "/clubs/:club/events/:event/reply", {
        params: OfEvent,
        payload: Schema.Struct({ ...numbered, answer: Row.Answer, note: Schema.NullOr(Schema.String) }),
        success: Schema.Struct({ counts: Counts, hasEnough: Schema.Boolean }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.put("editEvent", "/clubs/:club/events/:event", {
        params: OfEvent,
        payload: Schema.Struct({ ...numbered, title: Schema.String }),
        success: Schema.Struct({ event: Row.Event }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.post("logActivity", "/clubs/:club/activities", {
        params: InClub,
        payload: Schema.Struct({ ...numbered, id: Row.Id, sport: Row.Id, minutes: Schema.Int }),
        success: Schema.Struct({ statistics: Statistics, badges: Badges }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
    .add(
      HttpApiEndpoint.put("editProfile", "/clubs/:club/me", {
        params: InClub,
        payload: Schema.Struct({ ...numbered, name: Schema.String, shirt: Schema.Int }),
        success: Schema.Struct({ user: Row.User }),
        error: Refused.pipe(HttpApiSchema.status(403))
      })
    )
)
