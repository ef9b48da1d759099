import { readProblems } from '@cassiopeia/protocol'
import { findClusterProblems } from '../../../src/cluster/health/cluster-problems'
import { ProblemWatch } from '../../../src/cluster/health/node-health'
import { findOwnProblems, findTlsProblems } from '../../../src/cluster/health/own-problems'

const HEALTHY = { diskFull: false, slowestSyncMs: 40, damages: [] }
const WHOLE = { whole: 16, degraded: 0, unavailable: 0 }
const REST = { unavailableKeys: '6% of the keys', move: null, epoch: 7 }

function member(address: string, changes = {}) {
  return { address, isAlive: true, isConnected: true, version: '0.2.0', ...changes }
}

describe('problems', () => {
  test.each([
    ['nothing', {}, undefined, []],
    ['a full disk', { diskFull: true }, undefined, ['disk-full']],
    ['a disk that takes 1 s', { slowestSyncMs: 1_000 }, undefined, ['disk-slow']],
    ['damaged blocks', { damages: [{}] }, undefined, ['data-damaged']],
    ['a wrong clock', {}, 'the clock is 60 s ahead', ['clock']],
    ['two', { diskFull: true }, 'the clock is 60 s ahead', ['clock', 'disk-full']],
  ])('problems: of a node: %s', (_, changes, clock, kinds) => {
    const store = { ...HEALTHY, ...changes } as never
    const found = findOwnProblems({ address: 'a:1', store, clock })
    expect(found.map(({ kind }) => kind)).toEqual(kinds)
    for (const { node, advice } of found) expect([node, advice !== '']).toEqual(['a:1', true])
  })

  test.each([
    [
      1,
      '1 block of its files is damaged, so some keys can be read only from other replicas, if any',
    ],
    [
      2,
      '2 blocks of its files are damaged, so some keys can be read only from other replicas, if any',
    ],
  ])('problems: of a node: damaged blocks: the message counts %i', (count, message) => {
    const store = { ...HEALTHY, damages: Array.from({ length: count }, () => ({})) } as never
    const found = findOwnProblems({ address: 'a:1', store, clock: undefined })
    expect(found).toMatchObject([{ message }])
  })

  test('problems: of a node: an expired certificate: the message says when it expired', () => {
    const certificate = { validFromMs: 0, validToMs: 1_000 } as never
    const tls = { chain: [certificate], authorities: [], failure: undefined, hasFiles: true }
    const [only] = findTlsProblems('a:1', tls, false, 2_000)
    expect(only!.message).toMatch(/^its certificate expired at 1970-01-01/)
  })

  test('problems: of a cluster: nothing while all members answer with the same version', () => {
    const members = [member('a:1'), member('b:1'), member('c:1', { version: undefined })]
    expect(findClusterProblems({ members, partitions: WHOLE, ...REST })).toEqual([])
  })

  test('problems: of a cluster: two of three nodes are dead: the failure comes first, with advice', () => {
    const dead = { isAlive: false, isConnected: false }
    const members = [member('a:1'), member('b:1', dead), member('c:1', dead)]
    const partitions = { whole: 0, degraded: 0, unavailable: 16 }
    const [first, ...others] = findClusterProblems({ members, partitions, ...REST })
    expect(first).toMatchObject({ kind: 'no-quorum', node: '' })
    expect(first!.message).toMatch(/^no key can be read or written/)
    expect(first!.advice).toMatch(/b:1, c:1.*--recover 7/)
    expect(others.map(({ kind, node }) => [kind, node])).toEqual([
      ['node-down', 'b:1'],
      ['node-down', 'c:1'],
    ])
    expect(others[0]!.advice).toContain('cassio members --replace b:1=')
  })

  test('problems: of a cluster: a few keys lack a quorum: their share is named', () => {
    const partitions = { whole: 12, degraded: 3, unavailable: 1 }
    const [only] = findClusterProblems({ members: [], partitions, ...REST })
    expect(only!.message).toMatch(/^6% of the keys cannot be read/)
  })

  test('problems: of a cluster: a half-done upgrade: names each node with its version', () => {
    const members = [
      member('a:1', { version: '0.10.0' }),
      member('b:1', { version: '0.9.1' }),
      member('c:1', { version: '0.10.0' }),
    ]
    const [only] = findClusterProblems({ members, partitions: WHOLE, ...REST })
    expect(only!.message).toContain('0.10.0 on a:1, c:1; 0.9.1 on b:1')
    expect(only!.advice).toBe('Upgrade to 0.10.0: b:1.')
  })

  test('problems: of a cluster: a change of members that waits for a node', () => {
    const move = { waiting: [{ node: 'd:1', replicas: 7, reason: 'its disk is full' }] }
    const [only] = findClusterProblems({ members: [], partitions: WHOLE, ...REST, move })
    expect(only).toMatchObject({ kind: 'moving', node: 'd:1' })
    expect(only!.message).toMatch(/7 replicas .* its disk is full/)
  })

  test('problems: problems reported by another node: malformed ones are dropped', () => {
    const sound = { kind: 'clock', node: 'a:1', sinceMs: 5, message: 'm', advice: 'a' }
    const unsound = [null, 7, {}, { ...sound, sinceMs: -1 }, { ...sound, message: 'm'.repeat(2e3) }]
    expect(readProblems([...unsound, sound])).toEqual([sound])
    expect(readProblems('x')).toEqual([])
    expect(readProblems(Array(1_000).fill(sound))).toHaveLength(20)
  })

  test('problems: over time: each has a start time, and its beginning and end are logged once', () => {
    const lines: unknown[] = []
    const log = (event: string, fields: object) => lines.push([event, fields])
    const watch = new ProblemWatch({ warn: log, info: log } as never)
    const finding = {
      kind: 'clock',
      node: 'a:1',
      message: 'is 60 s ahead',
      advice: 'set it',
    } as const
    watch.update([finding], 1_000)
    watch.update([{ ...finding, message: 'is 61 s ahead' }], 4_000)
    expect(watch.problems(5_000)).toEqual([
      { ...finding, message: 'is 61 s ahead', sinceMs: 4_000 },
    ])
    expect(lines).toEqual([])
    for (const nowMs of [11_000, 12_000, 13_000]) watch.update([finding], nowMs)
    expect(lines).toEqual([
      ['problem', { problem: 'clock', node: 'a:1', reason: 'is 60 s ahead', advice: 'set it' }],
    ])
    watch.update([], 61_000)
    expect(watch.problems(61_000)).toEqual([])
    expect(lines[1]).toEqual(['problem solved', { problem: 'clock', node: 'a:1', seconds: 60 }])
  })

  test('problems: over time: one that ends within 10 seconds is not logged', () => {
    const log = () => {
      throw new Error('it logs')
    }
    const watch = new ProblemWatch({ warn: log, info: log } as never)
    watch.update([{ kind: 'node-down', node: 'a:1', message: 'm', advice: 'a' }], 0)
    watch.update([], 9_000)
    expect(watch.problems(9_000)).toEqual([])
  })
})
