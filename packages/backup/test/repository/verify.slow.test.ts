import { cellKey, pack, unpackCells } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { partitionOfCell } from '../../src/cells/cell-pages'
import { PARTITION_BITS } from '../runner/model-cluster'
import { joined, KEY, World } from '../runner/world'

for (const key of [KEY, null]) {
  const kind = key === null ? 'unencrypted' : 'encrypted'
  testSeeds(
    `verify: ${kind}, any object missing, changed or swapped: is found`,
    1,
    async (seed) => {
      const world = new World(seed, key)
      const random = world.simulation.random('damage')
      for (let i = 0; i < 3; i++) {
        world.change(8)
        world.putFile()
        await world.backUp()
      }
      const points = await world.expectAllRestore()
      const last = points.at(-1)!
      const { objects } = world.s3
      const intact = new Map(objects)
      const kindOf = (name: string) => /manifest|cells-|uploads-|uploads\//.exec(name)![0]
      for (const [name, bytes] of intact) {
        const flipped = Buffer.from(bytes)
        flipped[random.below(bytes.length)]! ^= 1 << random.below(8)
        const alike = [...intact].filter(
          ([other]) => other !== name && kindOf(other) === kindOf(name),
        )
        const damages = [
          flipped,
          bytes.subarray(0, random.below(bytes.length)),
          Buffer.concat([bytes, Buffer.of(0)]),
          alike[random.below(alike.length)]![1],
          // Without its manifest, the last point is no longer listed.
          ...(name === `${last.name}/manifest` ? [] : [undefined]),
        ]
        for (const damage of damages) {
          if (damage === undefined) objects.delete(name)
          else objects.set(name, damage)
          const found = { code: 'CASSIO_CORRUPT', message: expect.stringContaining(name) }
          expect((await world.verify()).at(-1)!.problem).toMatchObject(found)
          await expect(world.expectRestores(last)).rejects.toMatchObject(found)
        }
        objects.set(name, bytes)
      }
      expect((await world.verify()).filter(({ problem }) => problem)).toEqual([])
    },
  )
}

test('verify: damage in a middle point: the earlier points are intact, the later ones are not', async () => {
  const world = new World()
  for (let i = 0; i < 3; i++) {
    world.change()
    await world.backUp()
  }
  world.s3.objects.get(world.names(/\/000001-[^/]+\/cells-000000/)[0]!)![9]! ^= 1
  expect((await world.verify()).map(({ problem }) => problem === undefined)).toEqual([
    true,
    false,
    false,
  ])
})

test('open point: an unencrypted backup where a key is given: is refused, as it may be forged', async () => {
  const world = new World(1, null)
  const { point } = await world.backUp()
  world.key = KEY
  await expect(world.open(point)).rejects.toThrow(
    /a key was given, but the backup is not encrypted/,
  )
})

test('open point: a chain longer than a merge is wide: has the newest cells, from any partition on', async () => {
  const world = new World()
  const { runner } = world.start()
  world.cluster.set('large', Buffer.alloc(1_234))
  for (let i = 0; i < 45; i++) {
    world.change(3)
    await world.run(() => runner.backUp())
  }
  const last = (await world.repository.points(world.cluster.id)).at(-1)!
  await world.run(async () => {
    await world.expectRestores(last)
    const saved = await world.open(last)
    expect(saved).toMatchObject({ valueBytesMax: 1_234, access: pack('users') })
    const cells = unpackCells(await joined(saved.cells()))
    for (const [i, cell] of cells.entries()) {
      const fromPartition = partitionOfCell(cell, 0, PARTITION_BITS)
      if (i > 0 && partitionOfCell(cells[i - 1]!, 0, PARTITION_BITS) === fromPartition) continue
      const rest = unpackCells(await joined(saved.cells({ fromPartition })))
      expect([cellKey(rest[0]!, 0), rest.length]).toEqual([cellKey(cell, 0), cells.length - i])
    }
  })
})
