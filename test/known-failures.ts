/**
 * The failures that are known and not yet mended. A release may list rare refusals and delays, but
 * no lost data, wrong answer or stuck cluster.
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
  /** The test stages the fault, so other seeds and worlds may show the symptom too. */
  readonly isStaged?: boolean
  /** Matches the failure's message. It should not match a worse failure. */
  readonly symptom: RegExp
  readonly cause: string
}

export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    file: 'test/sim/scenarios/busy-key.test.ts',
    test: 'scenario: a set stays in doubt for a whole attempt: it succeeds',
    seed: 1,
    isStaged: true,
    symptom: /Received: "unknown: the operation may have been done earlier/,
    cause:
      'A plain write has met a round, and then waits for locks or lost rounds until its attempt ' +
      'ends after 250 ms. The node drops the stamps and ballots of that attempt. The retry has ' +
      'only a name, so it cannot ask the replicas. A cure must carry them through the client. ' +
      'Found by the simulator, seed 70987828415 of version 0.6.0. Seeds 100000000069 and ' +
      '100000000079 end in the same way, after slow rounds of two homes have used up an attempt. ' +
      'In seed 70752417507 the write is a delete, of a key that four clients use as a lock.',
  },
  {
    file: 'test/sim/scenarios/distant-rounds.test.ts',
    test: 'scenario: a set at ALL from outside the home meets increments: it succeeds',
    seed: 1,
    isStaged: true,
    symptom: /Received: "CASSIO_TIMEOUT"/,
    cause:
      'Such a write runs its rounds from outside the home. Each takes two trips across the link, ' +
      'and any round or write in the home overtakes it. Forwarding the write is not enough: ' +
      '`SerialService.reach` runs a further round from outside. ' +
      'Found by the simulator, seed 100789688393 of version 0.6.0. In seed 100329985137 a set at ' +
      'EACH_QUORUM loses for 9 s in this way, and then ends as unknown.',
  },
  {
    file: 'test/sim/scenarios/distant-rounds.test.ts',
    test: 'scenario: clients in two distant homes set and get one key: all succeed',
    seed: 1,
    isStaged: true,
    symptom: /Received: "CASSIO_TIMEOUT"/,
    cause:
      'Conflicting reads and writes need rounds of over 500 ms. That is longer than the leader ' +
      'gets for them, so each node runs its own, one node at a time. Plain writes overtake ' +
      'these rounds, because a promise defers them for only 250 ms. ' +
      'Seed 140247831782 of version 0.6.0 showed it, with further rounds for writes at ONE. ' +
      'So does seed 100000000069, at LOCAL_QUORUM. In seed 100000000079 such rounds leave a ' +
      'write at ALL from inside a home 7 ms for the further round of `SerialService.reach`.',
  },
  {
    file: 'test/sim/overload/overload.test.ts',
    test: 'overload: writes of the SDK at 10 times the maximum: 80 % of it is done, the rest refused, and it ends',
    seed: 12,
    symptom: /Expected: < 2000/,
    cause:
      'Half a second into the overload, `BurstDetector` takes some calls for a new burst. Those ' +
      'are sent again until their deadline, so some refusals come after up to 4.3 s.',
  },
  {
    file: 'test/sim/overload/overload.test.ts',
    test: 'overload: writes of the SDK at 10 times the maximum: 80 % of it is done, the rest refused, and it ends',
    seed: 5,
    symptom: /Expected: > 0\.8\s+Received: +0\.[67]/,
    cause:
      'Refusals come late here too, so the cause is probably the same, but it is not traced. About ' +
      'one seed in seven shows one of the two. In a few, some calls also fail.',
  },
  {
    file: 'test/sim/scenarios/write-affinity.test.ts',
    test: 'write affinity: clients write the same keys: conflicts end, and a node that stays paused fails no call',
    seed: 10,
    symptom: /Expected: < 1\d(\.\d)?\s/,
    cause:
      "A client takes a key's first replica for slow (`isSlow`), and goes on writing through " +
      'another node. Its writes then conflict with those of the other clients. None fails.',
  },
  {
    file: 'test/sim/slow-nodes/slow-nodes.test.ts',
    test: 'slow nodes: seeds: calls end in time',
    seed: 698,
    symptom: /slow-node-felt: sdk at ONE: set: \d+ of/,
    cause:
      'The disks of four of five nodes stall, so all nodes report a lag, and the SDK avoids none ' +
      'for it. A stalled node has no stamps, and no majority to hand a write to. So a few sets at ' +
      'ONE wait for one attempt, 250 ms, before they go to another node. None fails. ' +
      'With the same fault, single calls have also taken up to 771 ms. That is the time of three ' +
      'attempts, but it is not traced.',
  },
  {
    file: 'test/sim/slow-nodes/slow-nodes.test.ts',
    test: 'slow nodes: seeds: calls end in time',
    seed: 743296702,
    symptom: /slow-node-felt: sdk atomic: hot key: \d+ of/,
    cause:
      'Two of five nodes are a few milliseconds away. Nodes differ on whether they are too slow ' +
      'to lead, so rounds of a hot key conflict. `Forwarder.isPassedOver` then ignores delays, ' +
      'and the key goes back to its distant first replica: a quarter of its calls exceed 20 ms.',
  },
  {
    file: 'test/sim/slow-nodes/queues.test.ts',
    test: 'queues: seeds: no call fails because of an earlier one',
    seed: 197,
    isStaged: true,
    symptom:
      /Array \[(\s+\+ +"[^"]*paused[^"]*touch at \w+: CASSIO_TIMEOUT the key has changed[^"]*",)+\s+\+ \]/,
    cause:
      'A repeated touch says only roughly when it began, and has no name. If its first attempt ' +
      "went to a paused node just after the client's own write of the key, the repeat cannot tell " +
      'which came first. A cure makes `touch` an atomic command, which needs a feature level.',
  },
  {
    file: 'packages/tables/test/cql/drained-node.slow.test.ts',
    test: 'drain: clients of all protocols write: no request fails',
    seed: 48,
    symptom: /Array \[\s+\+ +"CQL: CqlConnectionError: [^"]*it has hung up",\s+\+ \]/,
    cause:
      'A stopping node closes a CQL connection after 20 ms of silence. A driver that ignores the ' +
      'event DOWN may send a request just then, and cannot know that it never ran. The protocol ' +
      'has no goodbye that would say so.',
  },
]

export function knownFailuresOf(test: string): KnownFailure[] {
  return KNOWN_FAILURES.filter((known) => known.test === test)
}
