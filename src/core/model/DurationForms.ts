/** The forms of a duration besides a `Duration` and its text. Only the edition for Effect 4 has any. */

export type OtherForm = never

/** Whether a value is an `OtherForm` of a duration, which on Effect 3 is never the case. */
export const isOtherForm = (_: unknown): _ is OtherForm => false
