import {
  type ClusterMap,
  decodeClusterMap,
  encodeClusterMap,
  type KeyspaceEdit,
} from '@cassiopeia/protocol'
import { editKeyspaces, editKeyspacesOnce } from '../../../src/cluster/members/edit-keyspaces'
import { parseKeyspaceEdit } from '../../../src/cluster/members/keyspace-forms'
import { keyspacesMaxOf } from '../../../src/cluster/topology/keyspace-blocks'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { withCluster } from '../../node/support'

let founded: ClusterMap
beforeAll(() =>
  withCluster({ nodes: 1, node: { partitionBits: 10 } }, async (cluster) => {
    founded = cluster.node(0).context.view.map
  }),
)

function edited(map: ClusterMap, edit: KeyspaceEdit): ClusterMap {
  return applyChange(map, editKeyspaces(map, parseKeyspaceEdit(edit)).change!)
}

it('keyspaces: 64 exist: the next needs a purge, gets a new id, and the map stays small', () => {
  let map = founded
  for (let i = 1; i < 64; i += 1) map = edited(map, { action: 'create', name: `k${i}` })
  const encoded = encodeClusterMap(map)
  expect(decodeClusterMap(encoded)).toEqual(map)
  expect(encoded.length - encodeClusterMap(founded).length).toBeLessThan(4_096)
  map = edited(map, { action: 'drop', name: 'k7' })
  expect(() => edited(map, { action: 'create', name: 'more' })).toThrow('64 keyspaces')
  map = edited(edited(map, { action: 'purge', name: 'k7' }), { action: 'create', name: 'more' })
  expect(map.keyspaces![6]).toMatchObject({ name: 'more', id: 64 * 256 + 7 })
})

it('keyspaces: many partition bits: fewer fit, so that a map in which all move can be sent', () => {
  expect([12, 13, 14, 18, 20].map(keyspacesMaxOf)).toEqual([64, 64, 32, 2, 1])
  const wide = { ...founded, partitionBits: 19 }
  expect(() => edited(wide, { action: 'create', name: 'a' })).toThrow('has no keyspaces')
})

it('keyspaces: an edit is repeated after its answer was lost: it succeeds and changes nothing', () => {
  let map = founded
  const calls = []
  for (const edit of [
    { action: 'create', name: 'a', ttlMs: 5 },
    { action: 'change', name: 'a', ttlMs: null },
    { action: 'drop', name: 'a' },
    { action: 'undrop', name: 'a', as: 'b' },
    { action: 'drop', name: 'b' },
    { action: 'purge', name: 'b' },
  ] as const) {
    const call = { edit, editId: Buffer.alloc(8, map.epoch) }
    const { change, id } = editKeyspacesOnce(map, call)
    map = applyChange(map, change!)
    expect(editKeyspacesOnce(map, call)).toEqual({ change: undefined, id })
    calls.push(call)
    // An attempt may also arrive after later edits.
    for (const late of calls) expect(editKeyspacesOnce(map, late).change).toBeUndefined()
  }
})

it.each([
  [null, 'the action must be'],
  [{ action: 'constructor' }, 'the action must be'],
  [{ action: 'create' }, 'name must be'],
  [{ action: 'create', name: 'a b', ttlMs: 0 }, /name must be.*ttlMs must be/],
  [{ action: 'create', name: 'a', replicationFactor: 0 }, 'whole number from 1'],
  [{ action: 'change', name: 'a', hashTags: true }, 'when a keyspace is created'],
  [{ action: 'change', name: 'a', level: 'SOME' }, 'LOCAL_QUORUM'],
  [{ action: 'drop', name: 'a', ttl: 1 }, 'but no ttl'],
])('keyspaces: the edit %j: is refused', (edit, message) => {
  expect(() => parseKeyspaceEdit(edit)).toThrow(message)
})
