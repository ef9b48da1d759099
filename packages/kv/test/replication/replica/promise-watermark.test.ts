import { Simulation } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import { WatermarkedDisk, Watermarks } from '@cassiopeia/storage'
import { damageOfPromises, PromiseLog } from '../../../src/replication/replica/promise-log'
import { type OpenPromise, Promises } from '../../../src/replication/replica/promises'

function promiseAt(time: number): OpenPromise {
  const key = Buffer.from([time])
  return { partition: 0, hash: keyHash(key, 0, 1), key, ballot: Buffer.alloc(16, time), madeMs: 0 }
}

test('promise log: opened on a full disk, then a lower ballot: the file is not damaged', async () => {
  const simulation = new Simulation({ seed: 1 })
  const machine = simulation.process('node')
  const disk = new WatermarkedDisk(machine.ports.disk, new Watermarks(''))
  await simulation.run(async () => {
    const first = await PromiseLog.open(disk, '/promises', new Promises(), true)
    await first.keep(promiseAt(2))
    await first.close()
    machine.disk.faults.quotaBytes = 0
    const promises = new Promises()
    const second = await PromiseLog.open(disk, '/promises', promises, true)
    machine.disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    for (const promise of promises.all()) promises.lift(promise)
    await second.keep(promiseAt(1))
    expect(await damageOfPromises(disk, '/promises')).toBeUndefined()
  })
})

test.each(['a start', 'a failed sync'])(
  'promise log: %s replaces the file: an outdated watermark shows no damage',
  async (cause) => {
    const simulation = new Simulation({ seed: 1 })
    const machine = simulation.process('node')
    const watermarks = new Watermarks('')
    const disk = new WatermarkedDisk(machine.ports.disk, watermarks)
    await simulation.run(async () => {
      const log = await PromiseLog.open(disk, '/promises', new Promises(), true)
      const { key, hash } = promiseAt(0)
      for (const time of [3, 4, 5, 6]) await log.keep({ ...promiseAt(time), key, hash })
      const outdated = watermarks.of('/promises')!
      if (cause === 'a start') {
        await log.close()
        await PromiseLog.open(disk, '/promises', new Promises(), true)
      } else {
        machine.disk.faults.syncFailProbability = 1
        await expect(log.keep(promiseAt(1))).rejects.toThrow()
        machine.disk.faults.syncFailProbability = 0
        await log.keep(promiseAt(2))
      }
      watermarks.note('/promises', outdated)
      expect(await damageOfPromises(disk, '/promises')).toBeUndefined()
    })
  },
)
