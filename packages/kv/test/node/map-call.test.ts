import { nextPlacement } from '@cassiopeia/placement'
import {
  type ClusterMap,
  decodeClusterMap,
  encodeMapForClients,
  type FullMapAnswer,
  keyspaceId,
  schemeOf,
  unchangedMap,
} from '@cassiopeia/protocol'
import { mapForClient } from '../../src/node/map-call'

const partitionBits = 10
const members = ['east', 'east', 'east', 'west', 'west', 'west', 'north'].map((datacenter, i) => ({
  id: `${String(i).repeat(8)}-0000-4000-8000-000000000000`,
  address: `n${i}:9000`,
  ...({ datacenter, rack: `r${i}`, weight: 1, state: 'normal' } as const),
}))
const inside = (name: string) => members.filter(({ datacenter }) => datacenter === name)
const tableOf = (name: string) =>
  nextPlacement(undefined, inside(name), { replicationFactor: 3, partitionBits })
const tables = ['east', 'west'].map((datacenter) => {
  return { datacenter, placement: Buffer.from(tableOf(datacenter).toBytes()) }
})
const founding = { clusterId: 'c', epoch: 1, replicationFactor: 2, partitionBits }
const plain = unchangedMap({ ...founding, members, placement: tables[0]!.placement })
/** The tables have three slots for the sake of a keyspace. */
const keyspaces = [{ name: 'wide', id: keyspaceId({ count: 1, number: 1 }), replicationFactor: 3 }]
const spread: ClusterMap = {
  ...{ ...plain, tables, keyspaces },
  scheme: schemeOf({ east: 2, west: 1 }, ['east']),
  removed: [{ id: 'x', address: 'x:9000', epoch: 1, datacenter: 'south' }],
}

test('map: no schemes and no keyspaces: a client gets format 1', () => {
  expect(mapForClient(plain, 'west', { knowsDatacenters: true })).toEqual(
    encodeMapForClients(plain),
  )
})

test('map: a client that knows datacenters: gets everything, but of large tables its own', () => {
  const params = { knowsDatacenters: true, datacenters: ['west'] } as const
  const answer = mapForClient(spread, 'east', params) as FullMapAnswer
  expect(answer).toMatchObject({
    tables,
    keyspaces,
    datacenter: 'east',
    formerDatacenters: ['south'],
  })
  expect(decodeClusterMap(answer.map).members).toEqual(members)
  const large = tables.map((table) => ({ ...table, placement: Buffer.alloc(3 * 2 ** 20) }))
  const cut = mapForClient({ ...spread, tables: large }, 'east', params) as FullMapAnswer
  expect(cut.tables!.map(({ datacenter }) => datacenter)).toEqual(['west'])
})
