/**
 * The lines that allocate less than in the previous release, each with its ratio. The check holds them to it, so that a
 * gain is not lost unnoticed. Each release empties this record.
 */
export const gains: Readonly<Record<string, number>> = {}
