import { cellKey } from '@cassiopeia/protocol'
import { type SalvageOptions, salvageStore } from '../../src/salvage/salvage'
import { answersOf, type DamageWorld, damageWorld, MANIFEST, openDamaged } from '../damage-world'
import type { MemoryDisk } from '../memory-disk'
import { describeCells, PARTITIONS, partitionOf } from '../support'

let world: DamageWorld

beforeAll(async () => {
  world = await damageWorld('crash', 2)
})

function salvage(disk: MemoryDisk, changes: Partial<SalvageOptions> = {}) {
  disk.flipBit(MANIFEST, 200)
  return salvageStore(disk, {
    directory: '/data',
    partitions: PARTITIONS,
    featureLevel: 0,
    partitionOf,
    isWanted: () => true,
    isManifestLost: true,
    withSetAside: false,
    wallMs: 1,
    ...changes,
  })
}

async function cellsOf(disk: MemoryDisk): Promise<Buffer[]> {
  const client = await openDamaged(disk)
  return client.all().finally(() => client.store.close())
}

test('salvage: only the manifest is damaged: all answers are right, and no file is lost', async () => {
  const disk = world.disk.copy()
  const report = await salvage(disk)
  expect(report).toMatchObject({ tables: 3, damaged: [], missing: [] })
  const client = await openDamaged(disk)
  expect((await answersOf(client, world, {})).failed.size).toBe(0)
  await client.store.close()
  for (const [path, bytes] of world.disk.files) {
    const kept = disk.files.get(`${path}.salvaged-1`) ?? disk.find(path)
    expect(kept.equals(bytes)).toBe(path !== MANIFEST)
  }
})

test('salvage: a bit of another file has flipped too: little is lost, and that is reported', async () => {
  const all = describeCells(await cellsOf(world.disk.copy()))
  const { cells: total } = await salvage(world.disk.copy())
  for (const [path, bytes] of world.disk.files) {
    if (path === MANIFEST) continue
    for (let at = 0; at < bytes.length; at += 29) {
      const disk = world.disk.copy()
      disk.flipBit(path, 8 * at)
      const report = await salvage(disk)
      // A block has up to ten of these cells.
      expect(report.cells).toBeGreaterThanOrEqual(total - 10)
      const cells = describeCells(await cellsOf(disk))
      if (report.cells === total) expect(cells).toEqual(all)
      else expect(report.damaged).toMatchObject([{ path }])
    }
  }
})

test('salvage: the file system has no hard links: the unused files are copied', async () => {
  const [disk, linking] = [world.disk.copy(), world.disk.copy()]
  jest.spyOn(disk, 'link').mockRejectedValue(Object.assign(new Error(), { code: 'ENOTSUP' }))
  const report = await salvage(disk)
  expect(report).toEqual(await salvage(linking))
  for (const path of report.kept) expect(disk.find(path)).toEqual(linking.find(path))
})

test('salvage: some keys are not wanted: their cells stay away', async () => {
  const disk = world.disk.copy()
  const keysOf = async (of: MemoryDisk) => (await cellsOf(of)).map((cell) => `${cellKey(cell, 0)}`)
  const isWanted = (key: string) => !key.startsWith('key-3')
  await salvage(disk, { isWanted: (_, key) => isWanted(`${key}`) })
  expect(await keysOf(disk)).toEqual((await keysOf(world.disk.copy())).filter(isWanted))
})
