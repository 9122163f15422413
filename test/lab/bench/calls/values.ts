/** The values that applications cache: a record, a list of records, and a short text. */
import * as Schema from "effect/Schema"

const Order = Schema.Struct({
  id: Schema.Int,
  number: Schema.String,
  customerId: Schema.Int,
  email: Schema.String,
  status: Schema.Literals(["open", "paid", "shipped"]),
  currency: Schema.String,
  total: Schema.Number,
  tax: Schema.Number,
  isGift: Schema.Boolean,
  coupon: Schema.NullOr(Schema.String),
  note: Schema.String,
  createdAt: Schema.DateFromString,
  labels: Schema.Array(Schema.String),
  address: Schema.Struct({ name: Schema.String, street: Schema.String, city: Schema.String, zip: Schema.String }),
  items: Schema.Array(
    Schema.Struct({ sku: Schema.String, title: Schema.String, quantity: Schema.Int, price: Schema.Number })
  )
})
type Order = typeof Order.Type

/** An order has 15 fields, among them a date, a record and a list. Its JSON is about 1 KB long. */
const order = (id: number): Order => ({
  id,
  number: `ORD-2026-${String(id).padStart(8, "0")}`,
  customerId: 1000 + (id % 50),
  email: `customer.${id}@example.org`,
  status: id % 3 === 0 ? "open" : "shipped",
  currency: "EUR",
  total: 129.95 + id,
  tax: 20.75,
  isGift: id % 2 === 0,
  coupon: id % 4 === 0 ? "WINTER-10" : null,
  note: `The courier may leave parcel ${id} at the bakery on the corner, which is open until six on every weekday.`,
  createdAt: new Date(1_790_000_000_000 + id * 1000),
  labels: ["web", "priority", "returning-customer"],
  address: { name: `Grace Hopper ${id}`, street: "12 Harbour View Road", city: "Bristol", zip: "BS1 4RW" },
  items: Array.from({ length: 5 }, (_, at) => ({
    sku: `SKU-${100_000 + 7 * id + at}`,
    title: `Fountain pen with a steel nib, dark green, size ${at}`,
    quantity: 1 + at,
    price: 12.5 + at
  }))
})

export interface Shape {
  readonly schema: Schema.Codec<unknown, unknown>
  /** How many different values the calls go through. There are more than calls in flight, so that none share a read. */
  readonly keys: number
  readonly make: (id: number) => unknown
}

export const shapes = {
  record: { schema: Order, keys: 256, make: order },
  list: {
    schema: Schema.Array(Order),
    keys: 80,
    make: (id) => Array.from({ length: 100 }, (_, at) => order(100 * id + at))
  },
  text: { schema: Schema.String, keys: 256, make: (id) => String(id).padStart(40, "x") }
} satisfies Record<string, Shape>
