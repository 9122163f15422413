import process from "node:process"

/** The seeds of a property test: `usual` of them, or as many as `SEEDS` says for a long run. */
export const seeds = (usual: number): ReadonlyArray<number> =>
  Array.from({ length: Number(process.env.SEEDS ?? usual) }, (_, at) => at + 1)
