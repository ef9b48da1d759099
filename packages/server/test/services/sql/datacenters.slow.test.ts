import type { CassioClient } from '@cassiopeia/client'
import { CellSpreader } from '../../../../kv/src/replication/paxos/home/cell-spreader'
import { Home } from '../../../../kv/src/replication/paxos/home/home'
import { AntiEntropy } from '../../../../kv/src/replication/repair/anti-entropy'
import { failure, withCluster } from '../../../../kv/test/node/support'
import { partsOf } from '../../../../kv/test/replication/transactions/internals'
import type { SimulatedCluster } from '../../../src'
import { connect } from '../leases/support'
import { insert, Reader, SCHEMA } from './support'

const COUNT = 'SELECT count(*) AS n FROM items'
const SITES = {
  seed: 'sql in datacenters',
  datacenters: { east: 1, west: 1 },
  latencyMs: 40,
  node: { partitionBits: 10, defaultLevel: 'LOCAL_QUORUM', home: 'east' },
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
    expect(await count(first)).toBe(12)
  }))

/** Two datacenters, between which the cells of writes neither spread nor are repaired. */
function withLateCells(body: (scene: LateScene) => Promise<void>): Promise<unknown> {
  const repair = AntiEntropy.prototype as unknown as { next(): unknown[] }
  jest.spyOn(repair, 'next').mockReturnValue([])
  return withCluster(SITES, async (cluster) => {
    const east = await connect(cluster, 'east', { datacenter: 'east' })
    const west = await connect(cluster, 'west', { datacenter: 'west' })
    const count = async (after?: string) =>
      (await cluster.run(west.sql.query(COUNT, [], { after })))[0]!.n
    const write = async (sql: string) => (await cluster.run(east.sql.write(sql))).seen
    await cluster.run(east.sql.applySchema(SCHEMA))
    await cluster.advance(1_000)
    expect(await count()).toBe(0)
    const { spreader } = partsOf(cluster, cluster.nodesIn('east')[0]!).serial.home
    const add = spreader.add.bind(spreader)
    const held: Parameters<CellSpreader['add']>[] = []
    spreader.add = (...cell: Parameters<CellSpreader['add']>) => void held.push(cell)
    const spread = (cells: number) => {
      for (const cell of held.splice(0, cells)) add(...cell)
    }
    await body({ cluster, west, count, write, held, spread })
  })
}

interface LateScene {
  readonly cluster: SimulatedCluster
  readonly west: CassioClient
  /** Counts the rows in the west. */
  count(after?: string): Promise<unknown>
  /** Writes in the home. @returns `seen`. */
  write(sql: string): Promise<string>
  readonly held: readonly unknown[]
  /** Lets the first of the held cells go. */
  spread(cells: number): void
}

function tenRows(first: number): string {
  return `INSERT INTO items (id) VALUES ${Array.from({ length: 10 }, (_, i) => `(${first + i})`)}`
}

test('sql: an awaited write has more than eight keys: later queries see it, also in a new view', () =>
  withLateCells(async ({ cluster, west, count, write }) => {
    expect([await count(await write(tenRows(0))), await count()]).toEqual([10, 10])

    // A later write hides a part of this one, and the node is already following the home.
    const second = await write(tenRows(10))
    await write("UPDATE items SET name = 'later' WHERE id = 15")
    expect([await count(second), await count()]).toEqual([20, 20])

    // The SDK names its own writes only once, and that may be in a write.
    const after = await write(tenRows(20))
    await cluster.run(west.sql.write('INSERT INTO items (id) VALUES (30)', { after }))
    expect(await count()).toBe(31)

    cluster.cutDatacenter('west')
    await cluster.run(cluster.restart(cluster.nodesIn('west')[0]!))
    await cluster.advance(12_000)
    expect(await count()).toBe(31)
  }))

test('sql: a large delete is awaited, and its rows arrive afterwards: they stay deleted', () =>
  withLateCells(async ({ cluster, count, write, held, spread }) => {
    await write(tenRows(0))
    await cluster.advance(100)
    const inserted = held.length
    const deleted = await write('DELETE FROM items')
    // By then the marks of the deleted rows have expired.
    await cluster.advance(61_000)
    expect(await count(deleted)).toBe(0)
    spread(inserted)
    await cluster.advance(3_000)
    expect(await count()).toBe(0)
  }))

test('sql: a large write is awaited: old deletes that have arrived are not fetched again', () =>
  withLateCells(async ({ cluster, count, write, held, spread }) => {
    for (const sql of [tenRows(0), tenRows(10), 'DELETE FROM items']) await write(sql)
    await cluster.advance(100)
    spread(held.length)
    // By then the marks of the deleted rows have expired, and the view has forgotten them.
    await cluster.advance(125_000)
    const seen = await write(tenRows(20))
    const sent = jest.spyOn(Home.prototype, 'send')
    expect(await count(seen)).toBe(10)
    // The rows and the schema.
    expect(sent.mock.calls.length).toBe(11)
  }))

test('sql: a round has written an old row again, which no watch reports: `after` finds it', () =>
  withLateCells(async ({ cluster, count, write }) => {
    const seen = await write('INSERT INTO items (id) VALUES (1)')
    await cluster.advance(61_000)
    const { serial, time } = partsOf(cluster, cluster.nodesIn('east')[0]!)
    await cluster.run(serial.home.decideAgain(Buffer.from('sql/items/1'), time.refresh() + 1_000))
    expect([await count(), await count(seen), await count()]).toEqual([0, 1, 1])
  }))
