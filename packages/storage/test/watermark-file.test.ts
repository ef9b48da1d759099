import type { SimProcess } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { type KeyValueStore, openStore } from '../src'
import { simulate } from './support'

const KEYS = 60
const OPTIONS = { directory: '/data', segmentBytes: 4_096 }

type Disk = SimProcess['disk']

const logOf = (disk: Disk, directory = '/data') =>
  disk
    .paths()
    .filter((path) => path.startsWith(`${directory}/commit-log/`))
    .sort()

/** Leaves the first bytes of a file. */
async function cut(disk: Disk, path: string, bytes = 500): Promise<void> {
  const head = disk.peek(path).subarray(0, bytes)
  await disk.unlink(path)
  disk.put(path, head)
}

async function fill(store: KeyValueStore): Promise<void> {
  for (let i = 0; i < KEYS; i += 1) await store.set(`key-${i}`, Buffer.alloc(100))
}

async function countKeys(node: SimProcess, directory = '/data'): Promise<number> {
  await using store = await openStore({ ...OPTIONS, directory }, node.ports)
  let count = 0
  for await (const _ of store.keys()) count += 1
  return count
}

/** Does what the advice of a refusal says about going on without the lost writes. */
async function acceptLoss(disk: Disk, { advice }: CassioError): Promise<void> {
  const [, first] = /move (\S+) and all later files out/.exec(advice!) ?? []
  const isLater = (path: string) => first !== undefined && path >= `/data/commit-log/${first}`
  for (const path of logOf(disk).filter(isLater)) await disk.unlink(path)
  await disk.unlink(/delete (\S+)\.$/.exec(advice!)![1]!)
}

const LOSSES: [string, (disk: Disk) => unknown][] = [
  ['all files are gone', (disk) => Promise.all(logOf(disk).map((path) => disk.unlink(path)))],
  ['the last file is gone', (disk) => disk.unlink(logOf(disk).at(-1)!)],
  ['the last file is cut short', (disk) => cut(disk, logOf(disk).at(-1)!)],
  ['an earlier file is gone', (disk) => disk.unlink(logOf(disk)[1]!)],
  ['an earlier file is cut short', (disk) => cut(disk, logOf(disk)[1]!)],
]

describe.each(['a close', 'a power cut'])('watermarks: after %s', (end) => {
  test.each(LOSSES)('%s: the store is refused until the loss is accepted', async (_, lose) => {
    const { sim, node } = simulate(1)
    const store = await sim.run(openStore(OPTIONS, node.ports))
    await sim.run(fill(store))
    if (end === 'a close') await sim.run(store.close())
    else await sim.advance(1_200)
    node.powerCut()
    node.restart()
    await sim.run(async () => {
      await lose(node.disk)
      const refusal = await countKeys(node).catch((error) => error)
      expect(refusal).toMatchObject({ code: 'CASSIO_CORRUPT' })
      await expect(countKeys(node)).rejects.toMatchObject({ message: refusal.message })
      await acceptLoss(node.disk, refusal)
      expect(await countKeys(node)).toBeLessThan(KEYS)
      const again = await openStore(OPTIONS, node.ports)
      await fill(again)
      await again.close()
      expect(await countKeys(node)).toBe(KEYS)
    })
  })
})

test.each<[string, (disk: Disk) => unknown]>([
  ['missing, as in an earlier release', (disk) => disk.unlink('/data/watermarks')],
  ['damaged', (disk) => cut(disk, '/data/watermarks', 20)],
])('watermarks: the file is %s: the store opens, and writes it again', async (_, harm) => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const store = await openStore(OPTIONS, node.ports)
    await fill(store)
    await store.close()
    await harm(node.disk)
    expect(await countKeys(node)).toBe(KEYS)
    await node.disk.unlink(logOf(node.disk).at(-1)!)
    await expect(countKeys(node)).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  })
})

test('watermarks: a snapshot loses a file of its log: it is refused', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    await using store = await openStore({ ...OPTIONS, sync: 'none' }, node.ports)
    await fill(store)
    await store.snapshot('/copy')
    await node.disk.unlink(logOf(node.disk, '/copy').at(-1)!)
    await expect(countKeys(node, '/copy')).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  })
})

test('watermarks: writes go on: the file is written once a second, and not for reads', async () => {
  const { sim, node } = simulate(1)
  const rename = jest.spyOn(node.disk, 'rename')
  const writes = () => rename.mock.calls.filter(([, to]) => to === '/data/watermarks').length
  await sim.run(async () => {
    const store = await openStore({ directory: '/data' }, node.ports)
    const endMs = node.ports.clock.monotonicMs() + 2_500
    while (node.ports.clock.monotonicMs() < endMs) await store.set('key', 'value')
    expect(writes()).toBe(3)
    await store.close()
    await countKeys(node)
    expect(writes()).toBe(4)
  })
})
