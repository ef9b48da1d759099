import { CellSpreader } from '../../../src/replication/paxos/cell-spreader'
import { failure, withCluster } from '../../node/support'
import { connect } from '../leases/support'
import { insert, Reader, SCHEMA } from './support'

const COUNT = 'SELECT count(*) AS n FROM items'
const SITES = {
  seed: 'sql in datacenters',
  datacenters: { east: 1, west: 1 },
  latencyMs: 40,
  node: { partitionBits: 10, defaultLevel: 'LOCAL_QUORUM' },
} as const

afterEach(() => jest.restoreAllMocks())

test('sql: `after` names a write that a local view lacks: it is seen, or the query fails', () =>
  withCluster(SITES, async (cluster) => {
    const east = await connect(cluster, 'east', { datacenter: 'east' })
    const west = await connect(cluster, 'west', { datacenter: 'west' })
    const count = async (after?: string) =>
      (await cluster.run(west.sql.query(COUNT, [], { after })))[0]!.n
    const write = async (sql: string) => (await cluster.run(east.sql.write(sql))).seen
    await cluster.run(east.sql.applySchema(SCHEMA))
    await cluster.advance(1_000)
    const first = (await cluster.run(insert(east, 1))).seen
    expect(await count(first)).toBe(1)

    // The link works but the cells are late, as after a cut.
    jest.spyOn(CellSpreader.prototype, 'add').mockImplementation(() => {})
    expect(await count(await write('INSERT INTO items (id) VALUES (2), (3)'))).toBe(3)
    expect(await count(await write('DELETE FROM items WHERE id = 3'))).toBe(2)
    expect(await count()).toBe(2)
    const rows = Array.from({ length: 10 }, (_, i) => `(${10 + i})`)
    const large = await write(`INSERT INTO items (id) VALUES ${rows}`)
    expect(await count(large)).toBe(12)
    const reader = new Reader(west.sql.subscribe(COUNT, [], { after: large }))
    await cluster.advance(4_000)
    expect(reader.events[0]).toMatchObject({ rows: [{ n: 12 }] })

    cluster.cutDatacenter('west')
    const error = await failure(count(await write('DELETE FROM items WHERE id = 2')))
    expect(error).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
    expect(await count(first)).toBe(2)
  }))
