import type { MemberStatus, NodeStatus } from '@cassiopeia/protocol'
import { lastBackupOf, shareOf, slownessOf, stateOf, summarise } from '../src/cluster-summary'

function statusOf(states: readonly MemberStatus['state'][], more: Partial<NodeStatus> = {}) {
  const members = states.map((state) => ({ state }))
  return {
    replicationFactor: 3,
    missing: [],
    move: null,
    members,
    ...more,
  } as unknown as NodeStatus
}

describe('console: summary', () => {
  test('summary: two slow nodes: names both with their causes, and gives the advice once', () => {
    const problems = ['a:1', 'b:1'].map((node) => {
      return { kind: 'link-slow', node, message: 'its link is slow', advice: 'Check it.' }
    })
    expect(summarise(statusOf(['alive', 'alive', 'alive'], { problems } as never))).toEqual({
      tone: 'warn',
      title: 'All 3 nodes are up',
      notes: ['a:1: its link is slow. b:1: its link is slow. Check it.'],
    })
  })

  test.each([
    [{ address: 'a:1' }, 'Up, slow disk'],
    [{ address: 'a:1', memberIds: ['lane'] }, 'Up, slow disk, slow processor'],
    [{ address: 'b:1' }, 'Up'],
  ])('state: %j: says what is slow in it or in its lanes', (member, text) => {
    const problems = [
      { kind: 'disk-slow', node: 'a:1' },
      { kind: 'processor-slow', node: 'a:2' },
      { kind: 'certificate', node: 'b:1' },
    ]
    const status = statusOf([], { problems, members: [{ id: 'lane', address: 'a:2' }] } as never)
    const machine = { ...member, state: 'alive' } as never
    expect(stateOf(machine, slownessOf(machine, status))).toBe(text)
  })

  test.each([
    [0, '1 of 3 machines does not answer'],
    [1, '1 of 3 machines does not answer on some lanes'],
  ])(
    'summary: a machine has %i of its lanes left: it counts as one failure',
    (lanesAlive, title) => {
      const machines = [{ state: 'alive' }, { state: 'alive' }, { state: 'suspected', lanesAlive }]
      const status = statusOf(['alive', 'alive', 'suspected', 'suspected'], { machines } as never)
      expect(summarise(status)).toMatchObject({ tone: 'warn', title })
    },
  )

  test.each([
    [0, [], 'warn', 'in each datacenter. Reads and writes at QUORUM still work.'],
    [9, [], 'bad', 'in west. Reads and writes at QUORUM still work.'],
    [9, [{ kind: 'no-quorum' }], 'bad', 'in west. Reads and writes at QUORUM fail.'],
  ])('summary: west lacks %i partitions, problems %j: %s', (unavailable, problems, tone, end) => {
    const datacenters = [{ name: 'west', partitions: { unavailable } }]
    const more = { datacenters, problems } as unknown as NodeStatus
    const summary = summarise(statusOf(['alive', 'suspected', 'suspected'], more))
    expect(summary).toMatchObject({ tone, detail: expect.stringContaining(end) })
  })

  test.each([
    [['alive', 'alive', 'alive'], 'good', 'All 3 nodes are up'],
    [['alive'], 'good', 'The only node is up'],
    [['alive', 'alive', 'suspected'], 'warn', '1 of 3 nodes does not answer'],
    [['alive', 'suspected', 'unknown'], 'bad', '2 of 3 nodes do not answer'],
    // Both have all keys, so one is no majority.
    [['alive', 'suspected'], 'bad', '1 of 2 nodes does not answer'],
    [[], 'warn', 'The cluster has not formed yet'],
  ] as const)('summary: %j: %s', (states, tone, title) => {
    expect(summarise(statusOf(states))).toMatchObject({ tone, title })
  })

  test('summary: backups to two repositories: shows the newest age', () => {
    const late = { to: '/a', takenAtMs: 1, ageMs: 7_200_000, everyMs: 60_000, isLate: true }
    const backups = [late, { ...late, to: '/b', ageMs: 120_000, isLate: false }]
    expect(lastBackupOf({ backups })).toMatch(/^2 min.* ago$/)
    expect(lastBackupOf({})).toBe('None')
  })

  test('summary: a node will be added automatically: says when, and does not warn', () => {
    const automaticChanges = [{ action: 'add', nodes: ['a:1'], inMs: 4_200 }] as const
    expect(summarise(statusOf(['alive'], { automaticChanges }))).toMatchObject({
      tone: 'good',
      notes: ['The cluster will add a:1 in 4 s.'],
    })
  })

  test('summary: before the cluster has formed: names the missing nodes', () => {
    const status = statusOf([], { missing: ['127.0.0.1:9002'] })
    expect(summarise(status).detail).toContain('127.0.0.1:9002')
  })
  test.each([
    ['three replicas on three nodes', 1_024, 1],
    ['three replicas on four nodes', 768, 0.75],
    ['a node without data', 0, 0],
  ])('share of the keys: %s, %i of 1,024 partitions: %d', (_, partitions, share) => {
    expect(shareOf({ partitions }, { partitionBits: 10 })).toBe(share)
  })
})
