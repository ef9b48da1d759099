import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { openCellStore, openStore } from '../../src'
import { Compactor } from '../../src/engine/compact/compactor'
import { Drops } from '../../src/manifest/drops'
import { decodeManifest, encodeManifest } from '../../src/manifest/format'
import { makeStoreOld } from '../old-formats'
import { expectSame, Model, makeCell, openClient, partitionOf, simulate } from '../support'

const directory = '/data'
const EMPTY = {
  ...{ nextNumber: 2, nextRun: 3, logFirst: 4, partitions: 5 },
  ...{ tables: [], drops: Drops.none, valueFiles: [] },
}

describe('manifest: feature level', () => {
  test('manifest format: a level: version 4, with the sections of version 3', () => {
    const state = { ...EMPTY, featureLevel: 1 }
    const bytes = encodeManifest(state)
    const numbers = ['000000000002', '000000000003', '000000000004', '00000005']
    expect(bytes.toString('hex')).toBe(['0004', '0001', ...numbers, '0'.repeat(24)].join(''))
    expect(decodeManifest(bytes)).toEqual(state)
  })

  test.each([
    [0, 'it has no feature level'],
    [FEATURE_LEVEL_MAX + 1, `this version supports only ${FEATURE_LEVEL_MAX}`],
  ])('manifest format: level %d: refused before the rest is read', (featureLevel, text) => {
    const start = encodeManifest({ ...EMPTY, featureLevel }).subarray(0, 4)
    expect(() => decodeManifest(start)).toThrow(text)
  })

  test('openStore: a new store and an old one: have the level of the previous release', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const made = await openStore({ directory }, node.ports)
      expect(made.featureLevel).toBe(FEATURE_LEVEL_MIN)
      await made.set('in a table', 'a')
      await made.compact()
      await made.set('in the log', 'b')
      await made.close()
      await makeStoreOld(node.ports.disk)
      await node.ports.disk.unlink(`${directory}/watermarks`)

      const store = await openStore({ directory }, node.ports)
      expect(store.featureLevel).toBe(FEATURE_LEVEL_MIN)
      await store.compact()
      expect(`${await store.get('in a table')} ${await store.get('in the log')}`).toBe('a b')
      await store.close()
    })
  })

  test("a node's store of level 0: changes no table and no manifest until it is raised", async () => {
    const { sim, node } = simulate(1)
    const model = new Model()
    const files = () =>
      node.disk
        .paths()
        .filter((path) => /MANIFEST|\/tables\//.test(path))
        .map((path) => `${path} ${node.disk.peek(path).toString('base64')}`)
    await sim.run(async () => {
      const halted = jest.spyOn(Compactor.prototype, 'wake').mockImplementation(() => {})
      const old = await openClient(node.ports, { segmentBytes: 1_024 })
      // Many runs are due to be merged, and the log fills several small memtables.
      for (let i = 0; i < 300; i += 1) {
        const cell = makeCell({ key: `key ${i % 150}`, ms: 1 + i, value: 'v'.repeat(100) })
        await old.write(cell)
        model.write(cell)
        if (i < 200 && i % 20 === 19) await old.store.flush()
      }
      await old.store.close()
      halted.mockRestore()
      await makeStoreOld(node.ports.disk)
      const before = files()

      const options = { memtableBytes: 4_096, segmentBytes: 1_024 }
      const alone = await openClient(node.ports, options)
      await sim.sleep(60_000)
      await expectSame(alone, model)
      const { store } = alone
      const calls = [() => store.flush(), () => store.compact(), () => store.drop([0])]
      for (const call of [...calls, () => store.snapshot('/copy'), async () => store.ingest(0)]) {
        await expect(call()).rejects.toThrow('the store has feature level 0')
      }
      await store.close()
      expect(files()).toEqual(before)

      const raised = await openClient(node.ports, options)
      await raised.store.raiseFeatureLevel(FEATURE_LEVEL_MAX)
      await sim.sleep(60_000)
      expect(raised.store.stats().flushes).toBeGreaterThan(0)
      expect(raised.store.stats().compactions).toBeGreaterThan(0)
      await expectSame(raised, model)
      await raised.store.close()
    })
  })

  test("a node's store of level 0: the rule for partitions changes: logged cells stay put", async () => {
    const { sim, node } = simulate(1)
    const rules = { earlierPartitionOf: partitionOf, partitionOf: () => 0 }
    const model = new Model()
    await sim.run(async () => {
      const old = await openClient(node.ports)
      for (let i = 0; i < 20; i += 1) {
        const cell = makeCell({ key: `key ${i}`, ms: 1 + i })
        await old.write(cell)
        model.write(cell)
      }
      await old.store.close()
      await makeStoreOld(node.ports.disk)
      await openClient(node.ports, { ...rules, featureLevel: FEATURE_LEVEL_MAX })
    })
    node.powerCut()
    await sim.run(async () => {
      const client = await openClient(node.restart(), rules)
      await expectSame(client, model)
      await client.store.close()
    })
  })

  test('store: raiseFeatureLevel: refused on a full disk, durable once it resolves', async () => {
    const { sim, node } = simulate(2)
    await sim.run(async () => {
      const store = await openCellStore({ directory }, node.ports)
      await expect(store.raiseFeatureLevel(FEATURE_LEVEL_MAX + 1)).rejects.toThrow(RangeError)
      node.disk.faults.quotaBytes = 0
      await expect(store.raiseFeatureLevel(9)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      expect(store.featureLevel).toBe(2)
      node.disk.faults.clear()
      await Promise.all([store.raiseFeatureLevel(9), store.raiseFeatureLevel(0)])
    })
    node.powerCut()
    await sim.run(async () => {
      const store = await openCellStore({ directory }, node.restart())
      expect(store.featureLevel).toBe(9)
      await store.close()
    })
  })
})
