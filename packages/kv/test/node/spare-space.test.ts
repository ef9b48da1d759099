import { Simulation } from '@cassiopeia/env'
import { SpareSpace } from '../../src/node/spare-space'

const KIB = 1024

function world() {
  const simulation = new Simulation({ seed: 1 })
  const { ports, disk } = simulation.process('node')
  const write = async (bytes: number) => {
    const file = await ports.disk.open('/lock', 'append')
    await file.append([Buffer.alloc(bytes)]).finally(() => file.close())
    return 'locked'
  }
  return { simulation, disk, spare: new SpareSpace('/data', ports), ports, write }
}

describe('spare space', () => {
  test('spare space: others fill the disk: it is released for the writes of a start', async () => {
    const { simulation, disk, spare, ports, write } = world()
    await simulation.run(async () => {
      await ports.disk.makeDirectory('/data')
      spare.keep()
      await spare.close()
      disk.faults.quotaBytes = disk.usedBytes
      await expect(write(4 * KIB)).rejects.toMatchObject({ code: 'ENOSPC' })
      expect(await spare.use(() => write(4 * KIB))).toBe('locked')
      // It is gone now: who needs more hears of the disk.
      await expect(spare.use(() => write(1024 * KIB))).rejects.toMatchObject({ code: 'ENOSPC' })
    })
  })

  test('spare space: the disk has no space for it: it is created once there is', async () => {
    const { simulation, disk, spare, ports } = world()
    await simulation.run(ports.disk.makeDirectory('/data'))
    disk.faults.quotaBytes = 10 * KIB
    spare.keep()
    await simulation.advance(15_000)
    disk.faults.clear()
    await simulation.advance(11_000)
    expect(disk.usedBytes).toBe(256 * KIB)
    await simulation.run(spare.close())
  })

  test('spare space: any other failure: does not release it', async () => {
    const { simulation, spare } = world()
    let calls = 0
    const fails = async () => {
      calls += 1
      throw new Error('damaged')
    }
    await expect(simulation.run(spare.use(fails))).rejects.toThrow('damaged')
    expect(calls).toBe(1)
  })
})
