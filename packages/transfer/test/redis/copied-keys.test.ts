import { appendFileSync, mkdtempSync, rmSync, statSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, sep } from 'node:path'
import { CassioError } from '@cassiopeia/protocol'
import { IS_WINDOWS } from '../../../../test/needs'
import type { CopyTarget } from '../../src/common/client'
import { CopiedKeys, copiedKeysPath } from '../../src/redis/copied-keys'
import { findDeleted, hasLostItsData } from '../../src/redis/deleted-keys'
import type { RedisSource } from '../../src/redis/source'

const key = (i: number) => Buffer.from(`k${i}`)

describe('import: keys that were copied', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-copied-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('a later run: reads them back, also after a crash during a write', async () => {
    const path = join(directory, 'new', 'a.keys')
    const first = CopiedKeys.open(path)
    await Promise.all([0, 1, 2, 1].map((i) => first.add(key(i))))
    expect(statSync(path)).toMatchObject({ size: 24, ...(!IS_WINDOWS && { mode: 0o100600 }) })
    truncateSync(path, 20)
    const second = CopiedKeys.open(path)
    expect([0, 1, 2, 3].map((i) => second.has(key(i)))).toEqual([true, true, false, false])
    await second.add(key(3))
    const third = CopiedKeys.open(path)
    expect([third.size, third.has(key(3)), third.failure]).toEqual([3, true, undefined])
    third.forget()
    expect([third.has(key(3)), CopiedKeys.open(path).size]).toEqual([false, 0])
  })

  test('a folder that cannot be written: the import continues', async () => {
    appendFileSync(join(directory, 'file'), '')
    const copied = CopiedKeys.open(join(directory, 'file', 'a.keys'))
    await copied.add(key(1))
    expect([copied.has(key(1)), copied.failure]).toEqual([
      true,
      expect.objectContaining({ code: 'EEXIST' }),
    ])
  })

  test('each source, cluster and prefix has a file of its own', () => {
    const address = { host: '::1', port: 1, database: 0, isEncrypted: false, user: undefined }
    const paths = [
      copiedKeysPath(address, 'c', '', { HOME: '/h' }),
      copiedKeysPath(address, 'd', '', { HOME: '/h' }),
      copiedKeysPath(address, 'c', 'p:', { HOME: '/h' }),
      copiedKeysPath({ ...address, database: 1 }, 'c', '', { HOME: '/h' }),
    ]
    expect(new Set(paths).size).toBe(4)
    expect(paths[0]!.replaceAll(sep, '/')).toMatch(
      /^\/h\/\.cassio_import\/__1-1-0-[0-9a-f]{8}\.keys$/,
    )
  })

  test('copied keys that Redis has deleted: are found, and other keys are not', async () => {
    const copied = CopiedKeys.open(join(directory, 'a.keys'))
    for (let i = 0; i < 3_000; i += 1) void copied.add(key(i))
    let failures = 1
    const names: readonly Buffer[] = Array.from({ length: 3_010 }, (_, i) => Buffer.from(`p:k${i}`))
    const target = {
      async *keys({ after }: { after?: Buffer }) {
        for (const name of names.slice(after === undefined ? 0 : names.indexOf(after) + 1)) {
          if (name === names[1_500] && failures-- > 0) throw new CassioError('CASSIO_TIMEOUT', '')
          yield name
        }
      },
    } as unknown as CopyTarget
    const source = { has: async (each: Buffer) => Number(String(each).slice(1)) % 3 > 0 }
    const retry = <Result>(call: () => Promise<Result>) => call().catch(call)
    const world = { copied, target, prefix: 'p:', isCancelled: () => false, retry }
    const deleted = new Set<string>()
    const missing = await findDeleted(
      { ...world, source: source as unknown as RedisSource },
      (each) => deleted.add(String(each)),
    )
    expect([missing, deleted.size, deleted.has('k3009')]).toEqual([
      { copied: 3_000, gone: 1_000 },
      1_000,
      false,
    ])
  })

  test('Redis has lost most of its keys: they are not deleted from the cluster', () => {
    expect(hasLostItsData({ copied: 1_000, gone: 501 })).toBe(true)
    expect(hasLostItsData({ copied: 1_000, gone: 500 })).toBe(false)
    expect(hasLostItsData({ copied: 3, gone: 3 })).toBe(false)
  })
})
