import { type Disk, KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, stampMs } from '@cassiopeia/protocol'
import { amount, chooseSeed } from '../../../../test/seed'
import {
  type CellStore,
  DIGEST_LEAVES,
  type DigestPageRequest,
  entryOf,
  NEVER_PROVEN,
} from '../../src'
import { digestLeafOf } from '../../src/digest/digest-builder'
import { tableName } from '../../src/file-names'
import { Model, makeCell, openClient, partitionOf, simulate, type TestClient } from '../support'
import { ALL, addLeaves, digestsOf, hashOf, request, UNBOUNDED } from './digest-support'

/** Reads all pages, and adds them up: for each partition its leaves, and its entries. */
async function readAll(store: CellStore, first: DigestPageRequest) {
  const sums = ALL.map(() => Buffer.alloc(DIGEST_LEAVES * 8))
  const entries = ALL.map(() => '')
  const damaged: number[] = []
  let pages = 0
  for (let next = first; next.partitions.length > 0; pages += 1) {
    const page = await store.digestPage(next)
    damaged.push(...page.damaged)
    page.parts.forEach((part, i) => {
      const partition = next.partitions[i]!
      addLeaves(sums[partition]!, part.leaves)
      entries[partition] += Buffer.from(part.entries).toString('hex')
    })
    const done = page.parts.length - (page.until === undefined ? 0 : 1)
    next = {
      ...next,
      partitions: next.partitions.slice(done),
      provenMs: next.provenMs.slice(done),
      listedLeaves: next.listedLeaves?.slice(done),
      afterKey: page.until,
    }
  }
  return { leaves: sums.map((each) => each.toString('hex')), entries, damaged, pages }
}

/** The same from the model, for a request about all partitions. */
function expectedOf(model: Model, asked: DigestPageRequest) {
  const { scope, cutoffMs, provenMs, listedLeaves } = asked
  const msOf = (cell: Buffer) => stampMs(cell, CELL_STAMP_AT)
  const counted = ALL.map((partition) =>
    model.scan(partition).filter((cell) => {
      const isProven = msOf(cell) <= provenMs[partition]!
      if (scope === 'partial') return !isProven || provenMs[partition] === 0
      return true
    }),
  )
  const isListed = (cell: Buffer) => {
    if (listedLeaves === undefined) return msOf(cell) > cutoffMs
    const leaf = digestLeafOf(hashOf(cell))
    const isWanted = (listedLeaves[partitionOf(hashOf(cell))]![leaf >> 3]! >> (leaf & 7)) & 1
    const isHashed = digestsOf([cell], asked).some(({ leaves }) => leaves.some(Boolean))
    return isWanted === 1 && (isHashed || msOf(cell) > cutoffMs)
  }
  return {
    leaves: digestsOf(listedLeaves ? [] : counted.flat(), asked).map(({ leaves }) =>
      leaves.toString('hex'),
    ),
    entries: counted.map((cells) =>
      cells
        .filter(isListed)
        .map((cell) => entryOf(cell, 0, cutoffMs).toString('hex'))
        .join(''),
    ),
  }
}

async function fill(client: TestClient, prefix: string, count: number, ms: number): Promise<void> {
  const value = Buffer.alloc(300, 1)
  const cells = Array.from({ length: count }, (_, i) => makeCell({ key: prefix + i, ms, value }))
  await Promise.all(cells.map((cell) => client.write(cell)))
}

test('digest pages: random cells in memory, in a flush and in tables: they add up to the model', async () => {
  for (let seed = chooseSeed(); seed < chooseSeed() + amount(6); seed += 1) {
    const { sim, node } = simulate(seed)
    const random = new KeyedRandom(seed, 'pages')
    await sim.run(async () => {
      const options = { proof: NEVER_PROVEN, blockBytes: 512, valueFileBytesMin: 64 * (seed % 2) }
      const client = await openClient(node.ports, options)
      const model = new Model()
      for (let round = 1; round <= 8; round += 1) {
        const written = Array.from({ length: 40 }, (_, counter) => {
          const clientStamp = random.chance(0.2)
          const cell = makeCell({
            key: `key-${random.below(120)}`,
            ms: round * 10 - random.below(11),
            counter: clientStamp ? 0 : 1 + counter + round * 40,
            clientStamp,
            value: Buffer.alloc(random.below(100), counter),
            tombstone: random.chance(0.2),
          })
          model.write(cell)
          return client.write(cell)
        })
        // The cells are not even visible yet, and may be on their way to a table.
        const flushed = random.chance(0.6) ? client.store.flush() : undefined
        if (random.chance(0.7)) await sim.sleep(random.below(8))
        const cutoffMs = round * 10 - random.below(15)
        const lowestMs = random.below(round * 10)
        const asked: DigestPageRequest = {
          partitions: ALL,
          cutoffMs: Math.max(0, cutoffMs),
          provenMs: ALL.map(() => Math.max(0, Math.min(cutoffMs, lowestMs + random.below(5)))),
          scope: random.chance(2 / 3) ? 'partial' : 'full',
          listedLeaves: random.chance(0.3) ? ALL.map(() => Buffer.alloc(32, seed * 37)) : undefined,
          cellsMax: 1 + random.below(random.chance(0.5) ? 10 : 200),
          bytesMax: 1 + random.below(2_000),
        }
        const { leaves, entries } = await readAll(client.store, asked)
        expect({ seed, leaves, entries }).toEqual({ seed, ...expectedOf(model, asked) })
        await Promise.all([...written, flushed])
        if (random.chance(0.2)) await client.store.compact()
      }
      await client.store.close()
    })
  }
})

test('digest pages: a memtable is being flushed: its cells count', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const client = await openClient(node.ports)
    await fill(client, 'key-', 50, 5)
    const asked = { ...request(9, 1), scope: 'partial', ...UNBOUNDED } as const
    let isFlushed = false
    void client.store.flush().then(() => {
      isFlushed = true
    })
    while (!isFlushed) expect((await client.store.digestPage(asked)).cells).toBe(50)
    await client.store.close()
  })
})

test('digest pages: proven tables are not read, and nothing is flushed', async () => {
  const { sim, node } = simulate(1)
  const opened: string[] = []
  const open: Disk['open'] = node.ports.disk.open.bind(node.ports.disk)
  await sim.run(async () => {
    const client = await openClient(node.ports)
    await fill(client, 'old-', 200, 10)
    await client.store.flush()
    await fill(client, 'mixed-', 10, 10)
    await fill(client, 'new-', 10, 20)
    await client.store.flush()
    await fill(client, 'memory-', 5, 20)
    jest.spyOn(node.ports.disk, 'open').mockImplementation((path, ...rest) => {
      opened.push(path)
      return open(path, ...rest)
    })
    const page = await client.store.digestPage({
      ...request(30, 10),
      scope: 'partial',
      ...UNBOUNDED,
    })
    expect(page.cells).toBe(25)
    expect(opened).toHaveLength(1)
    expect(opened[0]).not.toContain(tableName(1))
    expect(client.store.stats().flushes).toBe(2)
    await client.store.close()
  })
})

test('digest pages: a slow disk: pages end after a second, within a partition too', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const client = await openClient(node.ports, { blockBytes: 512 })
    await fill(client, 'key-', 400, 10)
    await client.store.flush()
    const asked = { ...request(30), scope: 'full', ...UNBOUNDED } as const
    const quick = await readAll(client.store, asked)
    node.disk.faults.readDelayMs = 600
    const slow = await readAll(client.store, asked)
    node.disk.faults.readDelayMs = 0
    expect([quick.pages, slow.pages > 3]).toEqual([1, true])
    expect(slow.leaves).toEqual(quick.leaves)
    await client.store.close()
  })
})

test('digest pages: a damaged block: its partitions are named, also when it need not be read', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const client = await openClient(node.ports, { blockBytes: 512 })
    await fill(client, 'key-', 200, 10)
    await client.store.flush()
    const path = `/data/tables/${tableName(1)}`
    node.disk.flipBit(path, node.disk.peek(path).length * 3)
    const full = await readAll(client.store, { ...request(30, 10), scope: 'full', ...UNBOUNDED })
    expect(full.damaged.length).toBeGreaterThan(0)
    expect(full.damaged).toEqual(await client.store.damagedPartitions())
    const partial = { ...request(30, 10), scope: 'partial', ...UNBOUNDED } as const
    expect((await readAll(client.store, partial)).damaged).toEqual(full.damaged)
    await client.store.close()
  })
})
