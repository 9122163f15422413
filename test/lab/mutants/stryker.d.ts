/** What this folder uses of StrykerJS, which is no dependency of the project. */

declare module "@stryker-mutator/core" {
  export class Stryker {
    constructor(options: object)
    runMutationTest(): Promise<unknown>
  }
}

declare module "@stryker-mutator/instrumenter" {
  export class Instrumenter {
    constructor(logger: object)
    instrument(
      files: ReadonlyArray<{ readonly name: string; readonly content: string; readonly mutate: true }>,
      options: object
    ): Promise<{ readonly mutants: ReadonlyArray<import("./mutants.ts").Change & { readonly fileName: string }> }>
  }
}

declare module "@stryker-mutator/vitest-runner" {
  export interface DryRun {
    readonly status: string
    readonly tests?: ReadonlyArray<{ readonly id: string; readonly status: number; readonly timeSpentMs: number }>
    /** How often each test has passed the place of each mutant. */
    readonly mutantCoverage?: { readonly perTest: Readonly<Record<string, Readonly<Record<string, number>>>> }
  }

  export interface MutantRunOptions {
    readonly activeMutant: import("./mutants.ts").Change & { readonly id: string; readonly fileName: string }
    /** The tests that reach the mutant. There are none if it acts while its module loads. */
    readonly testFilter?: ReadonlyArray<string> | undefined
  }

  export interface MutantRun {
    readonly status: "killed" | "survived" | "timeout" | "error"
    readonly killedBy?: ReadonlyArray<string>
    readonly failureMessage?: string
    readonly errorMessage?: string
    readonly nrOfTests?: number
  }

  export interface Runner {
    readonly ctx: import("vitest/node").Vitest & { readonly reporters: Array<import("vitest/node").Reporter> }
    capabilities(): unknown
    init(): Promise<void>
    dryRun(options: object): Promise<DryRun>
    mutantRun(options: MutantRunOptions): Promise<MutantRun>
    dispose(): Promise<void>
  }

  export const strykerValidationSchema: object
  export const strykerPlugins: readonly [{ readonly kind: string; readonly factory: (injector: unknown) => Runner }]
}
