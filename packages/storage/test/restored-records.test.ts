import { sleep } from '@cassiopeia/env'
import { damageOfRecord, readRecord, restoreRecords, writeRecord } from '../src/record-file'
import { WatermarkedDisk, Watermarks } from '../src/watermarks'
import { simulate } from './support'

test('record file: its owner writes while it is restored: the newer payload stays', async () => {
  const { sim, node } = simulate(1)
  const disk = new WatermarkedDisk(node.ports.disk, new Watermarks('/data'))
  const path = '/data/record'
  let restored = 0
  await sim.run(async () => {
    await disk.makeDirectory('/data')
    await damageOfRecord(disk, path)
    for (let ms = 0.001; ms < 100; ms *= 1.3) {
      await writeRecord(disk, path, Buffer.from('old'))
      node.disk.flipBit(path, 130)
      await Promise.all([
        restoreRecords(disk, (_path, _damage, failure) => {
          expect(failure).toBeUndefined()
          restored += 1
        }),
        sleep(node.ports.timers, ms).then(() => writeRecord(disk, path, Buffer.from('new'))),
      ])
      expect(`${await readRecord(disk, path)}`).toBe('new')
    }
  })
  expect(restored).toBeGreaterThan(0)
})
