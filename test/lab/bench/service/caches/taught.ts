/** The settings of the near cache that the guide shows. */
export const taught = { capacity: 100_000, maxBytes: 16_000_000, consistent: true, shareValues: true } as const
