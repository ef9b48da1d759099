import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { nodePorts, Simulation, temporaryDirectory } from '@cassiopeia/env'
import { chooseSeed, testSeeds } from '../../../test/seed'
import { openBucket } from '../src'
import { all, compareWithModel } from './model'

testSeeds('directory: random calls: results are those of the model', 2, (seed) => {
  const simulation = new Simulation({ seed })
  const bucket = openBucket('/backups', simulation.process('runner').ports)
  return simulation.run(() => compareWithModel(bucket, seed, 150))
})

testSeeds(
  'directory: a power cut: objects are whole, and acknowledged ones stay',
  20,
  async (seed) => {
    const simulation = new Simulation({ seed })
    const runner = simulation.process('runner')
    const bytesOf = (name: string) => Buffer.alloc(10_000, name)
    const done: string[] = []
    const write = async () => {
      const bucket = openBucket('/backups', runner.ports)
      for (let i = 0; ; i += 1) {
        await bucket.put(`${i}/pack`, bytesOf(`${i}/pack`))
        done.push(`${i}/pack`)
      }
    }
    void write()
    await simulation.runUntil(() => done.length >= 2 && runner.disk.ioCalls > 30 + (seed % 20))
    runner.powerCut()
    const bucket = openBucket('/backups', runner.restart())
    await simulation.run(async () => {
      const names = (await all(bucket.list(''))).map(({ name }) => name)
      expect(names).toEqual(expect.arrayContaining(done))
      for (const name of names) expect(await bucket.get(name)).toEqual(bytesOf(name))
    })
  },
)

test('directory: real files: empty folders and old partial files go, and names stay inside', async () => {
  const directory = await temporaryDirectory('bucket')
  const { path } = directory
  try {
    mkdirSync(`${path}/.partial`)
    writeFileSync(`${path}/.partial/1000-left`, '')
    const bucket = openBucket(path, nodePorts())
    await compareWithModel(bucket, chooseSeed(), 60)
    for (const { name } of await all(bucket.list(''))) await bucket.delete(name)
    expect(readdirSync(path, { recursive: true })).toEqual(['.partial'])
    for (const name of ['../a', 'a/../../b', '/a', 'a\\b', '']) {
      await expect(bucket.get(name)).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
    }
    writeFileSync(`${path}/file`, '')
    await expect(
      openBucket(`${path}/file`, nodePorts()).put('a', Buffer.of()),
    ).rejects.toMatchObject({
      code: 'CASSIO_BUCKET_REFUSED',
    })
  } finally {
    await directory.remove()
  }
})
