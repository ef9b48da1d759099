import { execFileSync } from 'node:child_process'
import { existsSync, promises } from 'node:fs'
import { tmpdir } from 'node:os'
import { testIf, testOnUnix } from '../../../../../test/needs'
import { FreeSpace } from '../../../src/node/disk/free-space'

const MIB = 1024 * 1024
// What a folder that Docker Desktop shares says of itself, and what `df -P -k` says of it.
const SHARED = { bavail: 60_000_000, blocks: 120_699_413, bsize: MIB }
const SHARED_DF = `Filesystem     1024-blocks      Used Available Capacity Mounted on
/run/host my mark   482797652 242797652 240000000      51% /data
`

function freeSpace(size: object, df: () => Promise<string>, asked: string[] = []): FreeSpace {
  return new FreeSpace(
    async () => size as typeof SHARED,
    (path) => {
      asked.push(path)
      return df()
    },
  )
}

describe('free space', () => {
  testOnUnix('df')(
    'free space: the block size exceeds the counting unit: df is asked, once for a path',
    async () => {
      const asked: string[] = []
      const space = freeSpace(SHARED, async () => SHARED_DF, asked)
      const both = await Promise.all([space.bytes('/data'), space.bytes('/data')])
      expect([...both, await space.bytes('/data')]).toEqual(Array(3).fill(SHARED.bavail * 4096))
      expect(asked).toEqual(['/data'])
    },
  )

  test('free space: Node reports the unit: df is not run', async () => {
    const asked: string[] = []
    const fails = () => Promise.reject(new Error('asked'))
    const sizes = [
      { ...SHARED, frsize: 4096 },
      { ...SHARED, bsize: 4096 },
    ]
    for (const size of sizes) {
      expect(await freeSpace(size, fails, asked).bytes('/data')).toBe(SHARED.bavail * 4096)
    }
    expect(asked).toEqual([])
  })

  test('free space: large units that are correct: are kept', async () => {
    const size = { bavail: 500, blocks: 1_000, bsize: MIB }
    const df = '/dev/a 1024000 512000 512000 50% /data\n'
    expect(await freeSpace(size, async () => df).bytes('/data')).toBe(500 * MIB)
  })

  test('free space: no df, or unexpected output: the upper bound is used', async () => {
    const answers = ['', 'df: what?', '/dev/a 0 0 0 - /data', '/dev/a 9999999999999 1 1 1% /data']
    const ways = answers.map((answer) => async () => answer)
    for (const df of [...ways, () => Promise.reject(new Error('ENOENT'))]) {
      expect(await freeSpace(SHARED, df).bytes('/data')).toBe(SHARED.bavail * MIB)
    }
  })

  const hasDf = testIf(process.platform !== 'win32' && existsSync('/bin/df'), 'df')
  hasDf('free space: this system: agrees with df, also with a larger transfer size', async () => {
    const directory = tmpdir()
    const size = await promises.statfs(directory)
    const lines = execFileSync('df', ['-P', '-k', directory], { encoding: 'utf8' }).split('\n')
    const availableKib = Number(lines[1]!.split(/\s+/)[3])
    const larger = { ...size, frsize: undefined, bsize: size.bsize * 256 }
    for (const space of [new FreeSpace(), new FreeSpace(async () => larger)]) {
      // Others write meanwhile.
      expect(Math.abs((await space.bytes(directory)) - availableKib * 1024)).toBeLessThan(2 ** 30)
    }
  })
})
