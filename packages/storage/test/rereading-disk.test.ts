import { openStore, RereadingDisk } from '../src'
import { simulate } from './support'

const PATH = '/data/file'
const BYTES = Buffer.alloc(20_000, 1)
/** `BYTES`, with filler in the page of the sector at 9,000. */
const FILLED = Buffer.from(BYTES).fill(0xa5, 8_192, 12_288)

function prepared() {
  const { sim, node } = simulate(1)
  node.disk.put('/data/another', BYTES)
  node.disk.put(PATH, BYTES)
  return { sim, node, disk: new RereadingDisk(node.ports, '/data') }
}

test('rereading disk: a bad sector: only its page is filler, also when a sibling has one', () => {
  const { sim, node, disk } = prepared()
  node.disk.breakSector(PATH, 9_000)
  node.disk.put('/data/a-sibling', BYTES)
  node.disk.breakSector('/data/a-sibling', 0)
  return sim.run(async () => {
    expect(await disk.readFile(PATH)).toEqual(FILLED)
    const target = Buffer.alloc(30_000)
    const filled = await (await disk.open(PATH, 'read')).read(target, 100)
    expect(target.subarray(0, filled)).toEqual(FILLED.subarray(100))
  })
})

test('rereading disk: a bad sector, read synchronously: EIO until it is examined', () => {
  const { sim, node, disk } = prepared()
  node.disk.breakSector(PATH, 9_000)
  return sim.run(async () => {
    const file = disk.openSync(PATH)
    const target = Buffer.alloc(BYTES.length)
    expect(() => file.readSync(target, 0)).toThrow('EIO')
    await disk.examining
    expect(file.readSync(target, 0)).toBe(BYTES.length)
    expect(target).toEqual(FILLED)
  })
})

test('rereading disk: an error that passes within a second: the right bytes', () => {
  const { sim, node, disk } = prepared()
  return sim.run(async () => {
    const file = disk.openSync(PATH)
    node.disk.faults.failCall(node.disk.ioCalls + 1, 'EIO')
    expect(file.readSync(Buffer.alloc(5_000), 0)).toBe(5_000)
    node.disk.breakSector(PATH, 9_000)
    const reading = disk.readFile(PATH)
    await sim.sleep(1_000)
    node.disk.find(PATH, 'write').write(0, BYTES)
    expect(await reading).toEqual(BYTES)
  })
})

test.each(['failProbability', 'readFailProbability', 'syncFailProbability'] as const)(
  'rereading disk: the whole disk fails (%s): EIO, and no filler',
  (fault) => {
    const { sim, node, disk } = prepared()
    const file = disk.openSync(PATH)
    node.disk.breakSector(PATH, 9_000)
    node.disk.faults[fault] = 1
    return expect(sim.run(file.read(Buffer.alloc(10), 9_000))).rejects.toThrow('EIO')
  },
)

test.each([0.05, 0.2, 0.5, 0.9])('rereading disk: reads fail at random (%d): no filler', (p) => {
  const { sim, node, disk } = prepared()
  node.disk.faults.readFailProbability = p
  return sim.run(async () => {
    for (let i = 0; i < 200; i += 1) {
      expect((await disk.readFile(PATH).catch(() => BYTES)).equals(BYTES)).toBe(true)
    }
  })
})

test.each([
  ['its last writes', 9_000, 'CASSIO_CORRUPT'],
  ['the zeros after it', 30_000, 'opens'],
])('rereading disk: the log has a bad sector in %s (at %d): %s', (_, offset, outcome) => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const store = await openStore({ directory: '/data' }, node.ports)
    for (let i = 0; i < 10; i += 1) await store.set(`key-${i}`, Buffer.alloc(1_000, 1))
    await store.close()
    const path = node.disk.paths().findLast((each) => each.endsWith('.log'))!
    node.disk.find(path, 'write').appendZeros(32_768)
    node.disk.breakSector(path, offset)
    const opened = openStore({ directory: '/data' }, node.ports).then(async (again) => {
      expect(await again.get('key-9')).toHaveLength(1_000)
      await again.close()
      return 'opens'
    })
    expect(await opened.catch((error) => error.code)).toBe(outcome)
  })
})
