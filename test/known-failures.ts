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

export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    file: 'test/sim/overload/overload.test.ts',
    test: 'overload: writes of the SDK at 10 times the maximum: 80 % of it is done, the rest refused, and it ends',
    seed: 1,
    symptom: /^only [5-7]\d % is done$/,
    cause: 'Not traced. The SDK begins with far more calls than the nodes can take.',
  },
  {
    file: 'test/sim/overload/overload.test.ts',
    test: 'overload: writes of the SDK at 10 times the maximum: 80 % of it is done, the rest refused, and it ends',
    seed: 3,
    symptom: /Expected: 0\s+Received: 1[0-4]\d\d$/,
    cause: 'Not traced. About a thousand writes end with another error than a clean refusal.',
  },
  {
    file: 'test/sim/overload/overload.test.ts',
    test: 'overload: HTTP at 10 times the maximum: 80 % of it is done, the rest refused, and it ends',
    seed: 2,
    symptom: /^a refusal takes 2[0-4]\d\d ms$/,
    cause: 'Not traced. The limit is 2,000 ms.',
  },
  {
    file: 'test/sim/overload/stall.test.ts',
    test: 'stall: disks stall: the writes cost little more than with a client that just waits',
    seed: 1,
    symptom: /Expected: < 1\.5\s+Received: +1\.[5-8]/,
    cause: 'The SDK sends late writes again, and the nodes do them twice.',
  },
]

export function knownFailuresOf(test: string): KnownFailure[] {
  return KNOWN_FAILURES.filter((known) => known.test === test)
}
