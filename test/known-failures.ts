/**
 * The failures that are known and not yet mended. A release needs this list to be empty.
 *
 * If a test fails with its seed, the seed stays: mend the fault, or add an entry. `testSeeds` then
 * runs that seed in the gate and requires the symptom, so an entry cannot outlive its fault. Put
 * the failing assertion last in its test, so that the others are still checked.
 */
export interface KnownFailure {
  /** From the repository's root. */
  readonly file: string
  /** The name that the file passes to `testSeeds`. */
  readonly test: string
  readonly seed: number
  /** Matches the failure's message. It should not match a worse failure. */
  readonly symptom: RegExp
  readonly cause: string
}

export const KNOWN_FAILURES: readonly KnownFailure[] = []

export function knownFailuresOf(test: string): KnownFailure[] {
  return KNOWN_FAILURES.filter((known) => known.test === test)
}
