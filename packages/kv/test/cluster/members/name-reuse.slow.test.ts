import {
  decodeClusterMap,
  encodeClusterMap,
  type KeyspaceEdit,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { type Internal, insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { editKeyspace } from '../../../../server/test/protocols/keyspace-support'
import { editKeyspaces } from '../../../src/cluster/members/edit-keyspaces'
import { reusedNames } from '../../../src/cluster/topology/freed-names'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { withCluster } from '../../node/support'

const node = { partitionBits: 10 }
const CREATE: KeyspaceEdit = { action: 'create', name: 's' }
const DROP: KeyspaceEdit = { action: 'drop', name: 's' }
const PURGE: KeyspaceEdit = { action: 'drop', name: 's', purge: true }

const outcomeOf = (cluster: SimulatedCluster, edit: KeyspaceEdit) =>
  editKeyspace(cluster, edit).then(
    () => 'ok',
    ({ code }) => code,
  )

/** Runs `body` while two of five nodes are cut off. They know the keyspace `s`, and `before`. */
function whileCut(before: KeyspaceEdit[], body: (cluster: SimulatedCluster) => Promise<void>) {
  return withCluster({ nodes: 5, node }, async (cluster) => {
    for (const edit of [CREATE, ...before]) await editKeyspace(cluster, edit)
    await cluster.advance(2_000)
    cluster.partition([
      [0, 1, 2],
      [3, 4],
    ])
    await cluster.advance(15_000)
    await body(cluster)
  })
}

deepTest.each<[string, KeyspaceEdit[], KeyspaceEdit]>([
  ['a drop', [DROP], CREATE],
  ['a purge', [PURGE], CREATE],
  ['undrop --as', [DROP, { action: 'undrop', name: 's', as: 'old' }], CREATE],
  [
    'a drop, and another keyspace is to take the name',
    [DROP, { action: 'create', name: 't' }, { action: 'drop', name: 't' }],
    { action: 'undrop', name: 't', as: 's' },
  ],
])('name reuse: a quorum misses %s: refused until it is back', (_, missed, reuse) =>
  whileCut([], async (cluster) => {
    for (const edit of missed) await editKeyspace(cluster, edit)
    expect(await outcomeOf(cluster, reuse)).toBe('CASSIO_REFUSED')
    cluster.heal()
    await cluster.advance(15_000)
    expect(await outcomeOf(cluster, reuse)).toBe('ok')
  }),
)

test('name reuse: a quorum misses a purge: its number is skipped until the quorum is back', () =>
  whileCut([], async (cluster) => {
    for (const edit of [PURGE, { ...CREATE, name: 't' }]) await editKeyspace(cluster, edit)
    cluster.heal()
    await cluster.advance(15_000)
    await editKeyspace(cluster, { ...CREATE, name: 'u' })
    const { keyspaces } = cluster.node(3).coordinator.shared.view!.map
    expect(keyspaces!.map(({ name, id }) => `${name} ${keyspaceNumber(id)}`)).toEqual([
      'u 1',
      't 2',
    ])
  }))

test('name reuse: the absent nodes have the drop, or the same keyspace returns: allowed', () =>
  whileCut([PURGE], async (cluster) => {
    for (const edit of [CREATE, DROP, { action: 'undrop', name: 's' } as const]) {
      expect(await outcomeOf(cluster, edit)).toBe('ok')
    }
  }))

test('name reuse: one of three nodes is down: allowed', () =>
  withCluster({ nodes: 3, node }, async (cluster) => {
    await editKeyspace(cluster, CREATE)
    cluster.kill(2)
    await cluster.advance(15_000)
    for (const edit of [PURGE, CREATE]) expect(await outcomeOf(cluster, edit)).toBe('ok')
  }))

test('name reuse: the leader gets no answers for a moment: it asks again', () =>
  withCluster({ nodes: 3, node }, async (cluster) => {
    for (const edit of [CREATE, PURGE]) await editKeyspace(cluster, edit)
    let lost = 0
    for (const index of [0, 1, 2]) {
      const { membership, calls } = (insideOf(cluster.node(index)) as Internal).members.parts
      const call = calls.call.bind(calls)
      membership.changes.reportedEpochOf = () => 0
      calls.call = (peer: unknown, method: string, ...rest: unknown[]) =>
        method === 'has-map' && lost++ < 2 ? Promise.resolve(false) : call(peer, method, ...rest)
    }
    expect(await outcomeOf(cluster, CREATE)).toBe('ok')
    expect(lost).toBe(4)
  }))

test('name reuse: many drops and new names: one entry remains, and covers them all', () =>
  withCluster({ nodes: 1, node }, async (cluster) => {
    await editKeyspace(cluster, CREATE)
    let { map } = (insideOf(cluster.node(0)) as Internal).membership.view!
    const apply = (edit: KeyspaceEdit) => {
      map = applyChange(map, editKeyspaces(map, edit).change!)
    }
    for (const name of ['a', 'b', 'c']) {
      for (const edit of [CREATE, PURGE]) apply({ ...edit, name })
    }
    expect(map.freedNames).toMatchObject([{ name: 'c' }])
    apply({ ...CREATE, name: 'd' })
    expect(map.freedNames).toBeUndefined()
    apply(DROP)
    apply({ action: 'undrop', name: 's', as: 't' })
    apply({ ...DROP, name: 't' })
    apply({ action: 'undrop', name: 't' })
    const stored = decodeClusterMap(encodeClusterMap(map))
    expect(reusedNames(stored, editKeyspaces(stored, CREATE).change!.keyspaces)).toMatchObject([
      { name: '', epoch: map.epoch - 1, seats: [0], quorum: 1 },
    ])
  }))
