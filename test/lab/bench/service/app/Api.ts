/** The service's nine reading and four writing routes. */
import * as HttpApi from "@effect/platform/HttpApi"
import * as HttpApiEndpoint from "@effect/platform/HttpApiEndpoint"
import * as HttpApiGroup from "@effect/platform/HttpApiGroup"
import * as Schema from "effect/Schema"
import * as Row from "./rows.js"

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
      HttpApiEndpoint.get("me", "/clubs/:club/me")
        .setPath(InClub)
        .addSuccess(
          Schema.Struct({
            user: Row.User,
            membership: Row.Membership,
            clubs: Schema.Array(Row.ClubOfUser),
            notifications: Messages
          })
        )
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("dashboard", "/clubs/:club/dashboard")
        .setPath(InClub)
        .addSuccess(
          Schema.Struct({
            club: Row.Club,
            next: Events,
            leaders: Ranks,
            statistics: Statistics,
            notifications: Messages
          })
        )
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("events", "/clubs/:club/events")
        .setPath(InClub)
        .addSuccess(Schema.Struct({ club: Row.Club, events: Events, own: Schema.Array(Row.OwnReply) }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("event", "/clubs/:club/events/:event")
        .setPath(OfEvent)
        .addSuccess(Schema.Struct({ club: Row.Club, event: Row.Event, comments: Messages, counts: Counts }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("replies", "/clubs/:club/events/:event/replies")
        .setPath(OfEvent)
        .addSuccess(
          Schema.Struct({
            event: Row.Event,
            replies: Schema.Array(Row.Reply),
            counts: Counts,
            hasEnough: Schema.Boolean
          })
        )
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("undecided", "/clubs/:club/events/:event/undecided")
        .setPath(OfEvent)
        .addSuccess(Schema.Struct({ event: Row.Event, members: Schema.Array(Row.Person) }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("roster", "/clubs/:club/members")
        .setPath(InClub)
        .addSuccess(
          Schema.Struct({ club: Row.Club, members: Schema.Array(Row.Member), squads: Schema.Array(Row.Squad) })
        )
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("member", "/clubs/:club/members/:member")
        .setPath(OfMember)
        .addSuccess(Schema.Struct({ member: Row.Member, statistics: Statistics, badges: Badges }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.get("leaderboard", "/clubs/:club/leaderboard")
        .setPath(InClub)
        .addSuccess(Schema.Struct({ club: Row.Club, ranks: Ranks }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.put("reply", "/clubs/:club/events/:event/reply")
        .setPath(OfEvent)
        .setPayload(Schema.Struct({ ...numbered, answer: Row.Answer, note: Schema.NullOr(Schema.String) }))
        .addSuccess(Schema.Struct({ counts: Counts, hasEnough: Schema.Boolean }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.put("editEvent", "/clubs/:club/events/:event")
        .setPath(OfEvent)
        .setPayload(Schema.Struct({ ...numbered, title: Schema.String }))
        .addSuccess(Schema.Struct({ event: Row.Event }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.post("logActivity", "/clubs/:club/activities")
        .setPath(InClub)
        .setPayload(Schema.Struct({ ...numbered, id: Row.Id, sport: Row.Id, minutes: Schema.Int }))
        .addSuccess(Schema.Struct({ statistics: Statistics, badges: Badges }))
        .addError(Refused, { status: 403 })
    )
    .add(
      HttpApiEndpoint.put("editProfile", "/clubs/:club/me")
        .setPath(InClub)
        .setPayload(Schema.Struct({ ...numbered, name: Schema.String, shirt: Schema.Int }))
        .addSuccess(Schema.Struct({ user: Row.User }))
        .addError(Refused, { status: 403 })
    )
)
