import { CqlLevel, WriteSplitter } from '@cassiopeia/cql'
import { ReplicaSource } from '../../src/rows/replica-source'
import { RowStore } from '../../src/rows/row-store'
import { type TableWorld, withTables } from './cluster'

const MIB = 1024 * 1024
const schema = ['CREATE TABLE docs (id int PRIMARY KEY, body blob, history list<int>, n int)']
const SAVE = 'UPDATE docs SET body = ?, history = history + ? WHERE id = 1'

afterEach(() => jest.restoreAllMocks())

/** Returns the size of the cells that a scan keeps. */
async function scannedBytes(world: TableWorld): Promise<number> {
  const reads = jest.spyOn(RowStore.prototype, 'readTokens')
  await world.run('SELECT id FROM docs')
  return (await reads.mock.results[0]!.value).bytes
}

describe('a document with a history', () => {
  test('it is saved often, also with conditions: one body is stored', async () => {
    await withTables({ nodes: 1, schema }, async (world) => {
      const body = Buffer.alloc(50_000)
      for (let i = 0; i < 20; i += 1) {
        await world.run(i % 2 === 0 ? SAVE : `${SAVE} IF EXISTS`, [body, [i]])
      }
      expect(await scannedBytes(world)).toBeLessThan(2 * body.length)
      // This write fits into a mutation only as one cell.
      await world.run(SAVE, [Buffer.alloc(4 * MIB - 150), [20]])
    })
  })

  test('0.5.0 has stored 18 MiB of bodies: reads, scans and conditions work', async () => {
    jest.spyOn(WriteSplitter.prototype, 'split').mockImplementation((writes) => writes)
    await withTables({ nodes: 1, schema }, async (world, cluster) => {
      const history = Array.from({ length: 18 }, (_, i) => i)
      for (const i of history) {
        await world.run(SAVE, [Buffer.alloc(MIB, i), [i]])
        if (i === 1) expect(await scannedBytes(world)).toBeGreaterThan(2 * MIB)
      }
      const count = (from: number | null, to: number) =>
        world.session.run('UPDATE docs SET n = ? WHERE id = 1 IF n = ?', [to, from])
      await cluster.run(count(null, 1))
      await cluster.run(Promise.all([count(1, 2), count(2, 3), count(3, 4)]))
      const [{ body, ...rest }] = (await world.run('SELECT * FROM docs WHERE id = 1')) as [
        { body: Buffer },
      ]
      expect([body.length, body[0], rest]).toEqual([MIB, 17, { id: 1, history, n: 4 }])
      expect(await world.run('SELECT id FROM docs')).toEqual([{ id: 1 }])
      await world.run('DELETE FROM docs WHERE id = 1')
      expect(await world.run('SELECT id FROM docs')).toEqual([])
    })
  })
})

describe('a bloated row, while a replica is down', () => {
  const READ = 'SELECT body, history FROM docs WHERE id = 1'
  const bodyOf = (i: number) => Buffer.alloc(2_000, i)
  const history = Array.from({ length: 200 }, (_, i) => i)
  const node = { antiEntropy: false, hintBytesMax: 0 }

  test.each([
    ['regular', schema[0]!],
    [
      'static',
      'CREATE TABLE docs (id int, c int, body blob STATIC, history list<int> STATIC, PRIMARY KEY (id, c))',
    ],
  ])('each %s cell has a body: later reads pass few, and repair whole cells', async (_, table) => {
    jest.spyOn(WriteSplitter.prototype, 'split').mockImplementation((writes) => writes)
    await withTables({ schema: [table], node }, async (world, cluster) => {
      cluster.kill(2)
      for (const i of history) await world.run(SAVE, [bodyOf(i), [i]])
      for (let i = 0; i < 6; i += 1) await world.run(READ)
      await world.run(`${SAVE} IF body = ?`, [bodyOf(200), [200], bodyOf(199)])
      const rows = [{ body: bodyOf(200), history: [...history, 200] }]
      for (const level of [CqlLevel.ONE, CqlLevel.QUORUM, CqlLevel.SERIAL]) {
        expect(await world.cellsReadBy(READ, { level })).toBeLessThan(40)
        expect(await world.run(READ, [], { level })).toEqual(rows)
      }
      await cluster.run(cluster.restart(2))
      await cluster.advance(3_000)
      expect(
        await cluster.run(world.newSession([0]).run(READ, [], { level: CqlLevel.ALL })),
      ).toEqual(rows)
      const reads = jest.spyOn(RowStore.prototype, 'readTokens')
      await cluster.run(
        world.newSession([2]).run('SELECT id FROM docs', [], { level: CqlLevel.ONE }),
      )
      expect((await reads.mock.results[0]!.value).bytes).toBeGreaterThan(201 * 2_000)
    })
  })
})

test.each([0, 3])(
  'a bloated row: replicas differ in ties, %i reads of keys miss: winners show',
  async (misses) => {
    jest.spyOn(WriteSplitter.prototype, 'split').mockImplementation((writes) => writes)
    const schema = ['CREATE TABLE docs (id int PRIMARY KEY, body blob, m map<int, int>)']
    const node = { antiEntropy: false, hintBytesMax: 0 }
    await withTables({ schema, nodes: 2, node }, async (world, cluster) => {
      const PUT = 'UPDATE docs SET body = ?, m[?] = ? WHERE id = 1'
      const session = world.newSession([0])
      const read = () =>
        cluster.run(session.run('SELECT m[-1] AS v, m[-2] AS w FROM docs WHERE id = 1'))
      for (let i = 0; i < 200; i += 1) await world.run(PUT, [Buffer.alloc(2_000), i, i])
      await read()
      const timestamp = BigInt(Math.floor(cluster.clientPorts().clock.wallMs())) * 1000n
      // The whole cells need more than one answer.
      const bodyOf = (fill: number) => Buffer.alloc(MIB / 2, fill)
      for (const key of [-1, -2]) await world.run(PUT, [bodyOf(1), key, 9], { timestamp })
      await world.run(PUT, [Buffer.of(0), 0, 0], { timestamp: timestamp + 1_000n })
      cluster.kill(1)
      // These writes win by their body, which the trimmed cells lack.
      for (const key of [-1, -2])
        await cluster.run(session.run(PUT, [bodyOf(2), key, 8], { timestamp, level: CqlLevel.ONE }))
      await cluster.run(cluster.restart(1))
      await cluster.advance(3_000)
      const source = ReplicaSource.prototype as unknown as { winnersOf(): Promise<undefined> }
      for (let i = 0; i < misses; i += 1)
        jest.spyOn(source, 'winnersOf').mockResolvedValueOnce(undefined)
      expect(await read()).toEqual([{ v: 8, w: 8 }])
      const repaired = world.newSession([1])
      expect(
        await cluster.run(repaired.run('SELECT m[-1] AS v FROM docs', [], { level: CqlLevel.ONE })),
      ).toEqual([{ v: 8 }])
    })
  },
)
