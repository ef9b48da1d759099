import { openBucket } from '@cassiopeia/bucket'
import type { Disk } from '@cassiopeia/env'
import { systemError } from '../../../env/src/system-error'
import { checkPoints, choosePoint, Repository, Runner } from '../../src'
import type { RunOptions } from '../../src/runner/runner'
import { all, DAY_MS, World } from '../runner/world'

/** Backups in a directory, on a disk whose calls fail for the paths that `bad` matches. */
function onDisk() {
  const world = new World()
  const { ports } = world.simulation.process('cron')
  const { disk } = ports
  const bad: { read?: RegExp; scandir?: RegExp; unlink?: RegExp } = {}
  const fail = (code: string, call: keyof typeof bad, path: string) =>
    bad[call]?.test(path) ? Promise.reject(systemError(code, call, path)) : undefined
  const faulty: Disk = Object.assign(Object.create(disk), {
    list: (path: string) => fail('EACCES', 'scandir', path) ?? disk.list(path),
    unlink: (path: string) => fail('EACCES', 'unlink', path) ?? disk.unlink(path),
    async open(path: string, mode: 'read') {
      const file = await disk.open(path, mode)
      const read = file.read.bind(file)
      file.read = (bytes, at) => (bytes.length > 0 && fail('EIO', 'read', path)) || read(bytes, at)
      return file
    },
  })
  const bucket = openBucket('/backup', { ...ports, disk: faulty })
  const repository = new Repository(bucket, ports.random)
  const runner = () => new Runner(world.cluster, repository, ports, { keepMs: DAY_MS })
  const backUp = (options: Pick<RunOptions, 'isFull'> = {}) =>
    world.run(() => runner().backUp(options))
  const verify = async () => {
    const check = () => all(checkPoints(repository, world.cluster.id, { readsAll: true }))
    return (await world.run(check)).map(({ problem }) => problem?.message)
  }
  const names = async () => (await world.run(() => all(bucket.list('')))).map(({ name }) => name)
  return { world, bad, bucket, repository, backUp, verify, names }
}

test.each(['manifest', 'cells-000000', 'uploads/'])(
  'directory: a bad sector in %s: verify names the object, and a full backup replaces it',
  async (part) => {
    const { world, bad, backUp, verify, names } = onDisk()
    world.putFile()
    await backUp()
    const name = (await names()).find((each) => each.includes(part))!
    bad.read = new RegExp(name)
    await backUp({ isFull: true })
    expect(await verify()).toStrictEqual([
      expect.stringMatching(`${name} cannot be read: EIO`),
      undefined,
    ])
  },
)

test("directory: another program's unreadable folder is ignored, but not the cluster's own", async () => {
  const { world, bad, bucket, repository, backUp } = onDisk()
  await world.run(() => bucket.put('System Volume Information/log', Buffer.of(1)))
  bad.scandir = /System Volume/
  const { point } = await backUp()
  expect(await world.run(() => choosePoint(repository))).toEqual(point)
  bad.scandir = new RegExp(point.chain)
  for (const call of [backUp, () => world.run(() => choosePoint(repository))]) {
    await expect(call()).rejects.toMatchObject({ code: 'CASSIO_BUCKET_REFUSED' })
  }
})

test.each([
  ['its full backup', '000000-[^/]+/manifest', 3],
  ['a pack', '000000-[^/]+/cells', 2],
])(
  'directory: retention may not delete %s of a chain: later chains expire',
  async (_, part, left) => {
    const { world, bad, backUp, verify, names } = onDisk()
    bad.unlink = new RegExp(`/000001-[^/]+/${part}`)
    for (let day = 0; day < 5; day++) {
      const file = world.putFile()
      const { deleted } = await backUp()
      expect(deleted?.problem?.code).toBe(day < 2 ? undefined : 'CASSIO_BUCKET_REFUSED')
      await backUp()
      world.cluster.deleteFile(file)
      await world.simulation.advance(DAY_MS)
    }
    expect(await verify()).toStrictEqual(Array(left + 2).fill(undefined))
    expect((await names()).filter((name) => name.includes('uploads/'))).toHaveLength(left)
  },
)
