import { Simulation } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import { InlineWrites } from '@cassiopeia/storage'
import { PromiseLog } from '../../../src/replication/replica/promise-log'
import { type OpenPromise, Promises } from '../../../src/replication/replica/promises'

function promiseAbout(name: string): OpenPromise {
  const key = Buffer.from(name)
  const hash = keyHash(key, 0, key.length)
  return { partition: 0, hash, key, ballot: Buffer.alloc(16, 1), madeMs: 0 }
}

test('promise log: the event loop writes, and a write breaks off: later promises are kept', async () => {
  const simulation = new Simulation({ seed: 1 })
  const machine = simulation.process('node')
  const { disk, clock } = machine.ports
  const inline = new InlineWrites(clock, 1_024)
  const inlineWrite = jest.spyOn(inline, 'run')
  const found = new Promises()
  await simulation.run(async () => {
    await disk.makeDirectory('/data')
    const log = await PromiseLog.open(disk, '/data/promises', new Promises(), false, inline)
    await log.keep(promiseAbout('first'))
    machine.disk.faults.shortWriteProbability = 1
    await expect(log.keep(promiseAbout('broken'))).rejects.toThrow()
    machine.disk.faults.clear()
    await log.keep(promiseAbout('last'))
    await PromiseLog.open(disk, '/data/promises', found, false)
  })
  expect(inlineWrite).toHaveBeenCalledTimes(3)
  expect([...found.all()].map(({ key }) => key.toString()).sort()).toEqual(['first', 'last'])
})

test('promise log: on Windows, the file is written anew: promises are kept', async () => {
  const simulation = new Simulation({ seed: 1 })
  const machine = simulation.process('node')
  machine.disk.followsWindows = true
  const { disk } = machine.ports
  const found = new Promises()
  await simulation.run(async () => {
    // The first promise replaces the file, to set a flag in its header.
    const log = await PromiseLog.open(disk, '/promises', new Promises(), true)
    await log.keep(promiseAbout('first'))
    await log.close()
    await PromiseLog.open(disk, '/promises', found, true)
  })
  expect([...found.all()].map(({ key }) => key.toString())).toEqual(['first'])
})

test('promise log: a sync fails, and later the power: the promises in between are kept', async () => {
  const simulation = new Simulation({ seed: 1 })
  const machine = simulation.process('node')
  await simulation.run(async () => {
    const log = await PromiseLog.open(machine.ports.disk, '/promises', new Promises(), true)
    await log.keep(promiseAbout('first'))
    machine.disk.faults.syncFailProbability = 1
    await expect(log.keep(promiseAbout('x'.repeat(20_000)))).rejects.toThrow()
    machine.disk.faults.clear()
    await log.keep(promiseAbout('last'))
  })
  machine.powerCut()
  const found = new Promises()
  await simulation.run(() => PromiseLog.open(machine.restart().disk, '/promises', found, true))
  expect([...found.all()].map(({ key }) => key.toString())).toContain('last')
})
