/** How many change records a process takes from the outbox at a time, and for how long. */

/** How many changed rows are applied in one batch. Records are not split, so a batch's last record may exceed this. */
export const batchSize = 1000

/**
 * For how many milliseconds other processes leave a taken record alone. The lease only saves work, since a record can
 * be applied twice. It is short so that the records of a process that has died are applied within a second.
 */
const lease = 500

/** The assignment that leases a record. */
export const leased = `due = clock_timestamp() + interval '${lease} milliseconds'`
