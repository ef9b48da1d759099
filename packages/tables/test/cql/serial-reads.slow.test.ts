/** A driver's page at SERIAL shows one state, however many pages of the store it takes. */
import { CqlLevel } from '@cassiopeia/cql'
import { Link } from '../../../kv/src/base/transport/link'
import { Coordination } from '../../../kv/src/replication/coordinator/coordination'
import { RemoteWrites } from '../../../kv/src/replication/coordinator/remote-writes'
import { LongRead } from '../../src/conditions/long-read'
import { ReplicaSource } from '../../src/rows/replica-source'
import { type TableWorld, withTables } from './cluster'

const schema = ['CREATE TABLE t (k int, c int, v int, b blob, PRIMARY KEY (k, c))']
const SERIAL = { level: CqlLevel.SERIAL }
const LAST = 11
const SUM = 'SELECT sum(v) AS v FROM t WHERE k = 1'

afterEach(() => jest.restoreAllMocks())

const set = (c: number, v: number) => `UPDATE t SET v = ${v} WHERE k = 1 AND c = ${c}`
const move = (v: number, test = '') =>
  `BEGIN BATCH ${set(0, -v)} ${test}; ${set(LAST, v)} APPLY BATCH`

/** Writes rows of 1 kB, and limits slices to three of them. `onSlice` runs after each slice. */
async function fill(world: TableWorld, onSlice?: () => Promise<void>) {
  for (let c = 0; c <= LAST; c += 1) {
    await world.run('INSERT INTO t (k, c, v, b) VALUES (1, ?, 0, ?)', [c, Buffer.alloc(1_000)])
  }
  const { read } = ReplicaSource.prototype
  jest.spyOn(ReplicaSource.prototype, 'read').mockImplementation(async function (
    this: ReplicaSource,
    ranges,
    bytesMax,
  ) {
    const answer = await read.call(this, ranges, bytesMax === undefined ? 2_500 : 4_000)
    await onSlice?.()
    return answer
  })
}

test('SERIAL reads: beside a stream of conditions: whole, and neither side starves', async () => {
  await withTables({ schema }, async (world, cluster) => {
    await fill(world)
    let [moves, isDone] = [0, false]
    const write = async () => {
      while (!isDone) await world.session.run(move(++moves, 'IF EXISTS'))
    }
    const reads = [
      SUM,
      'SELECT v FROM t WHERE k IN (1, 2)',
      'SELECT v FROM t WHERE k = 1 ORDER BY c DESC',
      'SELECT v FROM t WHERE k = 1 AND v < 1000000 ALLOW FILTERING',
    ]
    const read = async (text: string) => {
      for (let i = 0; i < 3; i += 1) {
        const rows = await world.session.run(text, [], { ...SERIAL, pageSize: 100 })
        expect(rows).toHaveLength(text === SUM ? 1 : LAST + 1)
        expect(rows.reduce((sum, { v }) => sum + (v as number), 0)).toBe(0)
      }
    }
    const reading = Promise.all(reads.map(read)).finally(() => {
      isDone = true
    })
    await cluster.run(Promise.all([reading, write()]))
    expect(moves).toBeGreaterThan(3)

    // The pause of a reader that is lost ends by itself.
    jest.spyOn(LongRead.prototype, 'close').mockReturnValue()
    await world.run(SUM, [], SERIAL)
    expect(await world.run(move(0, 'IF EXISTS'))).toEqual([{ '[applied]': true }])
  })
})

test('SERIAL reads, conditions: beyond one snapshot: see no half of a plain batch', async () => {
  await withTables({ schema, nodes: 1 }, async (world) => {
    let movesLeft = 0
    await fill(world, async () => {
      if (movesLeft > 0) await world.session.run(move(movesLeft--))
    })
    movesLeft = 8
    expect(await world.run(SUM, [], SERIAL)).toEqual([{ v: 0 }])

    // These conditions hold only for the first row before a move, and the last one after it.
    await world.run(move(0))
    const tests = Array.from(
      { length: LAST + 1 },
      (_, c) => `${set(c, 7)} IF v = ${Number(c === LAST)}`,
    )
    movesLeft = 1
    const [answer] = await world.run(`BEGIN BATCH ${tests.join('; ')} APPLY BATCH`)
    expect(answer).toMatchObject({ '[applied]': false })
  })
})

test('SERIAL reads: outside the home, beyond the local page: see local writes', async () => {
  const datacenters = { east: 1, west: 1 }
  const replication = "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}"
  await withTables(
    { schema, datacenters, node: { home: 'east' }, replication },
    async (world, cluster) => {
      const [east, west] = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
      // No mutation crosses between the datacenters, as if the link were very slow for them.
      jest.spyOn(RemoteWrites.prototype, 'send').mockReturnValue()
      jest.spyOn(Coordination.prototype, 'keepHints').mockReturnValue()
      for (let c = 0; c <= LAST; c += 1) await cluster.run(west!.run(set(c, c)))
      await cluster.run(east!.run(`DELETE FROM t WHERE k = 1 AND c < ${LAST}`))
      const first = west!.run('SELECT v FROM t WHERE k = 1 LIMIT 1', [], SERIAL)
      expect(await cluster.run(first)).toEqual([{ v: LAST }])
    },
  )
})

test('SERIAL reads: the rows exceed the output of a link: no link is closed', async () => {
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
  await withTables(
    { schema, nodes: 2, replication, node: { outputBytesMax: 2 * 2 ** 20 } },
    async (world, cluster) => {
      for (let c = 0; c < 8; c += 1) {
        await world.run('INSERT INTO t (k, c, v, b) VALUES (1, ?, 1, ?)', [
          c,
          Buffer.alloc(500_000),
        ])
      }
      const abandon = jest.spyOn(Link.prototype as unknown as { abandon(): Error }, 'abandon')
      for (const node of [0, 1]) {
        expect(await cluster.run(world.newSession([node]).run(SUM, [], SERIAL))).toEqual([{ v: 8 }])
      }
      expect(abandon.mock.calls).toEqual([])
    },
  )
})
