import { cellKey, keyHash } from '@cassiopeia/protocol'
import { scrubStore } from '../../src/salvage/scrub'
import { type DamageWorld, damageWorld, openDamaged } from '../damage-world'
import type { MemoryDisk } from '../memory-disk'
import { describeCells, partitionOf } from '../support'

let world: DamageWorld

beforeAll(async () => {
  world = await damageWorld('close', 2)
})

const tablesOf = (disk: MemoryDisk) => [...disk.files.keys()].filter((p) => p.includes('/tables/'))

/** @returns the damaged tables, and the cells afterwards. No damage may be left. */
async function scrub(disk: MemoryDisk) {
  const paths: string[] = []
  await scrubStore(disk, '/data', 1, async (damaged) => void paths.push(...damaged))
  const client = await openDamaged(disk)
  const { damages } = await client.store.verify()
  const cells = describeCells(await client.all())
  await client.store.close()
  expect(damages).toEqual([])
  return { paths, cells }
}

test('scrub: a bit has flipped, or a file is missing: the rest can be read', async () => {
  const intact = await scrub(world.disk.copy())
  expect(intact.paths).toEqual([])
  for (const path of tablesOf(world.disk)) {
    for (let at = 0; at < world.disk.find(path).length; at += 97) {
      const disk = world.disk.copy()
      disk.flipBit(path, 8 * at)
      const { cells } = await scrub(disk)
      // A block has up to ten of these cells.
      expect(intact.cells.filter((cell) => !cells.includes(cell)).length).toBeLessThanOrEqual(10)
    }
    const disk = world.disk.copy()
    await disk.unlink(path)
    expect((await scrub(disk)).paths).not.toEqual([])
  }
})

test('scrub: a damaged table has dropped partitions: their cells stay away', async () => {
  const disk = world.disk.copy()
  const client = await openDamaged(disk)
  const key = cellKey((await client.all())[0]!, 0)
  await client.store.drop([partitionOf(keyHash(key, 0, key.length))])
  const before = describeCells(await client.all())
  await client.store.close()
  // This bit is in the header, so no cell is lost.
  const tables = tablesOf(disk).filter((path) => path.endsWith('.table'))
  for (const path of tables) disk.flipBit(path, 0)
  expect(before.length).toBeLessThan((await scrub(world.disk.copy())).cells.length)
  expect(await scrub(disk)).toEqual({ paths: expect.arrayContaining(tables), cells: before })
})
