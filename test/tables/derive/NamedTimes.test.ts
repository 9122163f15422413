/** A text with a word such as `now` is a time only where PostgreSQL may read it as one. */
import { assert } from "@effect/vitest"
import { open, suite } from "./support.ts"

const schema = `create type due as enum ('today', 'later');
  create domain slug as text; create domain moment as timestamptz; create type visit as (at date);
  create table pages (slug slug primary key, tags text[], data jsonb, due due, at timestamptz);
  create view offers as select slug, 'Buy now' as label from pages where slug <> 'today';
  create view recent as select slug from pages where at > 'today'::text::date;
  create function page_of(text) returns text language plpgsql stable as $$ begin return coalesce($1, 'buy-now'); end $$;
  create function day_of(text) returns date language plpgsql stable as 'begin return $1::date; end';`

type Cases = ReadonlyArray<readonly [text: string, ...values: ReadonlyArray<unknown>]>

const texts: Cases = [
  ...["buy-now", "deals-today", "now", "Tomorrow, 10:00"].map((slug) => ["slug = $1", slug] as const),
  ["slug in ($1, $2, $3) and at > $4", "a", "now", "today", "2020-01-01"],
  ["slug = any ($1)", ["buy-now", "today"]],
  ["tags && $1", "{now}"],
  ["data @> $1", '{"when":"now"}'],
  ["data @> $1", { when: ["today"] }],
  ["due = $1", "today"],
  ["slug ilike '%' || $1 || '%' and at::date > '2020-01-01'", "now"],
  ["to_tsvector('english', slug) @@ plainto_tsquery('english', $1)", "buy now"],
  ["slug = page_of($1)", "deals-today"],
  ["slug = 'buy-now'"],
  ["slug in ('today', $t$now$t$) or slug like E'%now%'"],
  [`data @> '{"when":"now"}' or tags && '{today}'`],
  ["slug in (select slug from offers)"]
]

const times: Cases = [
  ["at > $1", "today"],
  ["slug = $1 and at > $2", "buy-now", "yesterday 10:00"],
  ["at in ($1, $2)", "2020-01-01", "now"],
  ["at = any ($1)", ["2020-01-01", "now"]],
  ["at > $1::moment", "now"],
  ["at > ($1::visit).at", "(today)"],
  ["at > $1::text::timestamptz", "now"],
  ["at > $1::text::moment", "now"],
  ["at > ($1::text::visit).at", "(today)"],
  ["at = any ($1::text[]::date[])", ["today"]],
  ["at > split_part($1, '-', 2)::date", "deals-today"],
  ["at > (select min(day::date) from unnest($1::text[]) as day)", ["today"]],
  ["at > (select max(day) from (select $1::text union all select '2020-01-01') as days (day))::date", "today"],
  ["at > (select day from jsonb_to_record($1) as days (day date))", { day: "today" }],
  ["at > (jsonb_populate_record(null::visit, $1)).at", '{"at":"today"}'],
  ["at > day_of($1)", "today"],
  ["at > day_of('today')"],
  ["slug = 'today' and at > 'today'"],
  ["slug = 'deals-today' and date 'today' > '2020-01-01'"],
  ["at > 'now'::text::timestamptz"],
  ["at > ('to' || 'day')::date"],
  ["at > split_part('deals-today', '-', 2)::date"],
  ["at = any ('{now}')"],
  ["slug in (select slug from recent)"]
]

suite("a word such as now", (test) => {
  test("is no time in a text, a list, JSON or a literal, unless that becomes a time", function* () {
    const t = yield* open(schema, ["pages"])
    const wrong: Array<string> = []
    for (const cases of [texts, times])
      for (const [condition, ...values] of cases) {
        const { refusal, time } = yield* t.read(`select slug from pages where ${condition}`, values)
        if (refusal !== undefined || (time === undefined) !== (cases === texts))
          wrong.push(`${condition}: ${refusal?.message ?? time}`)
      }
    assert.deepStrictEqual(wrong, [])
  })

  test("narrows like any other text", function* () {
    const t = yield* open()
    const insert = "insert into users values (13, 'now')"
    const { whole } = yield* t.check("select name from users where id = 13 and name = 'now'", [], undefined, insert)
    assert.deepStrictEqual(whole, [])
  })
})
