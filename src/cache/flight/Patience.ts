/**
 * How long callers rely on a load that does not end. Nothing tells a hung load from a slow one, so neither is interrupted,
 * and either may still store its value. Times are in milliseconds, and `hung` counts the key's earlier loads that hang.
 */

/**
 * After this time a load is slow. A new caller then asks the cache before it joins, since another process may have stored
 * the value. While an earlier load of the key hangs, a new one is slow at once, because the hung one may still store.
 */
export const slowAfter = (hung: number): number => (hung === 0 ? 5000 : 0)

/**
 * After this time a load is hung, and its callers start another. Each further one gets more time, so that loads do not
 * pile up on a source that answers none.
 */
export const hungAfter = (patience: number, hung: number): number => patience * (hung + 1)
