import { KeyedRandom, Simulation } from '@cassiopeia/env'
import { crc32 } from '@cassiopeia/protocol'
import { ReservedTime } from '../../../src/base/clock/reserved-time'

const PATH = '/data/clock'

async function world(seed: number) {
  const simulation = new Simulation({ seed })
  const process = simulation.process('node')
  await simulation.run(process.ports.disk.makeDirectory('/data'))
  const open = () => simulation.run(ReservedTime.open(process.ports.disk, PATH))
  return { simulation, process, open }
}

describe('reserved time', () => {
  test.each([1, 2, 3, 4, 5, 6])(
    'reserved time: crashes and power cuts at any moment: the reservation holds (seed %d)',
    async (seed) => {
      const { simulation, process, open } = await world(seed)
      const random = new KeyedRandom(seed, 'reserved-time')
      let promisedMs = 0
      let askedMs = 0
      for (let life = 0; life < 40; life += 1) {
        const reserved = await open()
        expect(reserved.ms).toBeGreaterThanOrEqual(promisedMs)
        expect(reserved.ms).toBeLessThanOrEqual(askedMs)
        // Often more than there is room for in one file.
        const untilMs = simulation.nowMs + random.below(random.chance(0.3) ? 1_000 : 20)
        const extend = async () => {
          for (;;) {
            askedMs += 1 + random.below(1_000)
            await reserved.extend(askedMs)
            promisedMs = askedMs
          }
        }
        void extend()
        await simulation.advance(untilMs - simulation.nowMs)
        if (random.chance(0.5)) process.kill()
        else process.powerCut()
        process.restart()
      }
      expect(promisedMs).toBeGreaterThan(1_000_000)
    },
  )

  test('reserved time: released at shutdown: the next start reads the lower time', async () => {
    const { simulation, open } = await world(7)
    const reserved = await open()
    for (const ms of [1_000, 2_000, 3_000]) await simulation.run(reserved.extend(ms))
    await simulation.run(reserved.end(2_500))
    expect((await open()).ms).toBe(2_500)
  })

  test('reserved time: the disk has space for only one record: it is replaced each time', async () => {
    const { simulation, process, open } = await world(8)
    const reserved = await open()
    process.disk.faults.quotaBytes = 100
    for (const ms of [1_000, 2_000, 3_000]) await simulation.run(reserved.extend(ms))
    process.kill()
    process.restart()
    expect((await open()).ms).toBe(3_000)
  })

  test('reserved time: entries of a later version: refused, as their meaning is unknown', async () => {
    const { simulation, process, open } = await world(9)
    const { disk } = process.ports
    const entry = Buffer.from('435253560002000000001388', 'hex')
    const checksum = Buffer.alloc(4)
    checksum.writeUInt32BE(crc32(entry))
    const write = async () => {
      const file = await disk.open(`${PATH}.entries`, 'create')
      await file.append([entry, checksum])
      await file.close()
    }
    await simulation.run(write())
    await expect(open()).rejects.toMatchObject({
      code: 'CASSIO_CORRUPT',
      message: expect.stringContaining('format version 2 is unknown'),
    })
  })
})
