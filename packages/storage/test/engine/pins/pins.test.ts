import { KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, stampMs } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { NEVER_PROVEN, type StorePin, Visit } from '../../../src'
import {
  copyCell,
  describeCells,
  expectSame,
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  simulate,
  type TestClient,
} from '../../support'

const OPTIONS = { memtableBytes: 4_096, tableBytes: 4_096, blockBytes: 512, proof: NEVER_PROVEN }
const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition)
const LIMIT_MS = 90

async function cellsOf(pin: StorePin, aboveMs = -1): Promise<Buffer[]> {
  const cells: Buffer[] = []
  await pin.scanRange({ partitions }, aboveMs, (cell, at) => {
    cells.push(copyCell(cell, at))
    return Visit.next
  })
  return cells
}

function fill(client: TestClient, ms: number, count = 100): Promise<unknown> {
  const value = Buffer.alloc(100, ms)
  const write = (i: number) => client.write(makeCell({ key: `key-${i}`, ms, value }))
  return Promise.all(Array.from({ length: count }, (_, i) => write(i)))
}

async function pinOf({ store }: TestClient): Promise<StorePin> {
  await store.prepareHold()
  const hold = await store.hold(LIMIT_MS)
  hold.release()
  return hold.pin
}

describe('pins', () => {
  testSeeds('writes, rewrites, merges and drops: each pin keeps its cells', 2, async (seed) => {
    const { sim, node } = simulate(seed)
    const random = new KeyedRandom(seed, 'pins')
    await sim.run(async () => {
      const client = await openClient(node.ports, {
        ...OPTIONS,
        valueFileBytesMin: 64,
        rewriteLivePercentMax: 80,
        inlineWriteBytesMax: random.below(2) * 65_536,
        sync: random.chance(0.5) ? 'group' : 'none',
      })
      const { store } = client
      const model = new Model()
      const pins: { pin: StorePin; model: Model }[] = []
      let ms = 0
      const write = (): Promise<unknown> => {
        ms += 1
        const key = `key-${random.below(random.chance(0.8) ? 5 : 80)}`
        const content = random.chance(0.2)
          ? { tombstone: true }
          : { value: Buffer.alloc(random.below(150), ms) }
        const cell = makeCell({ key, ms, ...content })
        return client.write(cell).then(() => model.write(cell))
      }
      const writeSome = () => Promise.all(Array.from({ length: random.below(40) }, write))
      for (let step = 0; step < 30; step += 1) {
        await writeSome()
        if (random.chance(0.3)) {
          await store.prepareHold()
          // The pin must have exactly those writes that are answered before the release.
          const earlier = writeSome()
          const holding = store.hold(LIMIT_MS)
          const later = sim.sleep(random.between(0, 2)).then(writeSome)
          const hold = await holding
          await sim.sleep(20)
          const pinned = model.copy()
          expect(hold.release()).toBeDefined()
          pins.push({ pin: hold.pin, model: pinned })
          await Promise.all([earlier, later])
        }
        if (random.chance(0.1)) await store.compact()
        if (random.chance(0.1)) {
          const dropped = [random.below(PARTITIONS)]
          await store.drop(dropped)
          model.drop(dropped)
        }
        if (pins.length > 3) pins.shift()!.pin.end()
        for (const each of pins) {
          const aboveMs = random.chance(0.5) ? -1 : random.below(ms + 1)
          const isWanted = (cell: Buffer) => stampMs(cell, CELL_STAMP_AT) > aboveMs
          const expected = partitions.flatMap((partition) => each.model.scan(partition))
          const found = await cellsOf(each.pin, aboveMs)
          expect(describeCells(found.filter(isWanted))).toEqual(
            describeCells(expected.filter(isWanted)),
          )
        }
      }
      for (const { pin } of pins) pin.end()
      await store.compact()
      await sim.sleep(1_000)
      await expectSame(client, model)
      const { tables, deleteTables, valueFiles } = store.stats()
      const files = await node.ports.disk.list('/data/tables')
      expect(files.length).toBeLessThanOrEqual(tables + deleteTables + valueFiles)
      await store.close()
    })
  })

  test('a hold without a release: writes wait until its limit, and reads do not', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { inlineWriteBytesMax: 65_536, sync: 'none' })
      await fill(client, 1, 1)
      const hold = await client.store.hold(LIMIT_MS)
      const begunMs = sim.nowMs
      const written = client.write(makeCell({ key: 'later', ms: 2, value: 'value' }))
      await expect(client.store.hold(LIMIT_MS)).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
      await sim.sleep(LIMIT_MS - 1)
      expect(await client.readLater('key-0')).toBeDefined()
      expect(await client.readLater('later')).toBeUndefined()
      await written
      expect(sim.nowMs - begunMs).toBeLessThan(100)
      expect(hold.release()).toBeUndefined()
      await client.store.close()
      await expect(cellsOf(hold.pin)).rejects.toMatchObject({ code: 'CASSIO_CLOSED' })
    })
  })

  test('a long pin: it takes no memory, and an increment reads no old table', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { ...OPTIONS, memtableBytes: 256 * 1024 })
      await fill(client, 1)
      await client.store.flush()
      await fill(client, 2, 3)
      const pin = await pinOf(client)
      await sim.sleep(1_000)
      expect(pin).toMatchObject({ hasMemtables: false })
      expect(client.store.stats().flushes).toBe(2)
      expect(await cellsOf(pin, 1)).toHaveLength(3)
      expect(await cellsOf(pin)).toHaveLength(100)
      await client.store.close()
    })
  })

  test('a disk near its reserve: a pin ends once it keeps files, and writes go on', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const diskReserveBytes = 1024 * 1024
      const client = await openClient(node.ports, { ...OPTIONS, diskReserveBytes })
      await fill(client, 1)
      await client.store.compact()
      const pin = await pinOf(client)
      node.disk.faults.quotaBytes = 1.5 * diskReserveBytes
      await sim.sleep(3_000)
      expect(await cellsOf(pin)).toHaveLength(100)
      await fill(client, 2)
      await client.store.compact()
      await sim.sleep(1_000)
      await expect(cellsOf(pin)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      expect(client.store).toMatchObject({ diskFull: false, isDiskLow: true })
      await client.store.close()
    })
  })
})
