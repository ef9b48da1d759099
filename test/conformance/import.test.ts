import { readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { CopiedKeys, type CopyTarget, loadRedis, readSourceUrl } from '@cassiopeia/transfer'
import { type Child, Cluster, startCassio } from '../integration/processes'
import { CLIENT_DEADLINES, Cleanup, until } from '../integration/world'
import { chooseSeed } from '../seed'
import { byTier } from '../tiers'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const SEED = String(chooseSeed())
const KEYS = 300
/** Three processes take turns for each key. */
const COPY_PATIENCE_MS = 60_000
const PASSWORD = 'a password'
const OVERLOADED = new CassioError('CASSIO_OVERLOADED', 'too many writes')
/** Several times as long as an import retries. */
const RETRIES_MS_MAX = 300_000

/** How each type is read; what has no order is sorted. */
const READ: Readonly<Record<string, readonly [command: string, ...rest: string[]]>> = {
  string: ['GET'],
  hash: ['HGETALL'],
  list: ['LRANGE', '0', '-1'],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', '0', '-1', 'WITHSCORES'],
  stream: ['XRANGE', '-', '+'],
}

/** All keys as a client sees them, with their expiry. */
async function contents(redis: RawRedis): Promise<Record<string, string>> {
  const keys = (await redis.ask('KEYS', '*')) as string[]
  const found: Record<string, string> = {}
  for (const key of keys.sort()) {
    const type = String(await redis.ask('TYPE', key))
    const [command, ...rest] = READ[type]!
    const { answer, raw } = await redis.reply(command, key, ...rest)
    const isUnordered = type === 'hash' || type === 'set'
    const value = isUnordered ? JSON.stringify((answer as string[]).toSorted()) : raw
    found[key] = `${type} ${await redis.ask('PEXPIRETIME', key)} ${value}`
  }
  return found
}

/** Writes of all kinds to few keys, so that types and lives of keys change. */
function randomWrite(random: KeyedRandom): string[] {
  const key = `k${random.below(KEYS)}`
  const text = `v${random.below(1e9)}`
  const writes = [
    ['SET', key, text],
    ['SET', key, text, 'EX', '5000'],
    ['SETBIT', key, '100', '1'],
    ['HSET', key, `f${random.below(5)}`, text],
    ['RPUSH', key, text, ''],
    ['LPOP', key],
    ['SADD', key, text, 'é'],
    ['ZADD', key, String(random.below(99) / 7), text, '-inf', 'low'],
    ['XADD', key, '*', 'f', text],
    ['PFADD', key, text],
    ['EXPIRE', key, String(1_000 + random.below(1_000))],
    ['PERSIST', key],
    ['RENAME', key, `k${random.below(KEYS)}`],
    ['DEL', key],
  ]
  return writes[random.below(writes.length)]!
}

describe('import: from a running Redis', () => {
  let home: string
  let address: string
  let cluster: Cluster
  let redis: RawRedis
  let ours: RawRedis

  async function start(flags: readonly string[] = []): Promise<void> {
    home = await cleanup.directory()
    cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1, flags: ['--sync', 'none'] })
    address = await startRedis(cleanup, flags)
    redis = await RawRedis.open(address)
    ours = await RawRedis.open(cluster.addresses[0]!)
    cleanup.add(() => [redis, ours].map((connection) => connection.close()))
  }

  function importing(url: string, ...flags: string[]): Child {
    const args = ['import', url, '--contact', cluster.addresses[0]!, ...flags]
    return startCassio(args, cleanup, { environment: { HOME: home, REDISCLI_AUTH: '' } })
  }

  /** Imports the stream `jobs` in this process, adds a group to it, and ends as by Ctrl-C. */
  async function importAndEnd(beforeEnd: (client: CassioClient) => unknown): Promise<void> {
    await redis.ask('XADD', 'jobs', '1-1', 'f', 'v')
    const client = new CassioClient({ contactPoints: cluster.addresses, ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    const end = new AbortController()
    const ignore = () => {}
    let nowMs = 0
    let onFollowed = ignore
    const followed = new Promise<void>((resolve) => {
      onFollowed = resolve
    })
    const running = new (loadRedis().RedisCopy)(client as unknown as CopyTarget, {
      login: { address: readSourceUrl(`redis://${address}`), password: undefined },
      request: {},
      prefix: '',
      once: false,
      copied: CopiedKeys.open(join(home, 'copied')),
      signal: end.signal,
      clock: {
        nowMs: () => nowMs,
        pause: async (ms) => {
          nowMs += ms
          if (nowMs > RETRIES_MS_MAX) throw new Error('the retries do not end')
        },
      },
      onProgress: ignore,
      onCopied: ignore,
      onFollowed,
      onNote: ignore,
    }).run()
    await Promise.race([followed, running])
    await redis.ask('XGROUP', 'CREATE', 'jobs', 'workers', '0')
    await beforeEnd(client)
    end.abort()
    await running
  }

  /** Adds enough keys for the import to tell an emptied Redis from deletions. */
  const addKeys = () => redis.ask('EVAL', "for i = 1, 100 do redis.call('set', i, i) end", 0)

  const flushOther = "redis.call('del', 1) redis.call('select', 1) redis.call('flushdb')"

  /** Empties Redis just before the import sends it the first command that `isDue` selects. */
  function flushBefore(isDue: (words: readonly unknown[]) => boolean): void {
    const { prototype } = loadRedis().RedisSource
    const { call } = prototype
    let flushed: Promise<unknown> | undefined
    const spy = jest.spyOn(prototype, 'call')
    cleanup.add(() => spy.mockRestore())
    spy.mockImplementation(async function (this: typeof prototype, ...words) {
      if (isDue(words)) flushed ??= redis.ask('FLUSHALL')
      await flushed
      return call.apply(this, words)
    })
  }

  testWith('redis-server')('a write of the last step fails once: it is repeated', async () => {
    await start()
    await importAndEnd((client) => jest.spyOn(client, 'set').mockRejectedValueOnce(OVERLOADED))
    expect(await ours.ask('XPENDING', 'jobs', 'workers')).toEqual([0, null, null, null])
  })

  testWith('redis-server')('the last step can read but not write: the import fails', async () => {
    await start()
    const ended = importAndEnd((client) => jest.spyOn(client, 'set').mockRejectedValue(OVERLOADED))
    await expect(ended).rejects.toBe(OVERLOADED)
  })

  testWith('redis-server')('Redis is emptied during the last step: the streams stay', async () => {
    await start()
    await addKeys()
    await importAndEnd(() => flushBefore(([command]) => command === 'TYPE'))
    expect([await redis.ask('DBSIZE'), await ours.ask('XLEN', 'jobs')]).toEqual([0, 1])
  })

  testWith('redis-server')('Redis is emptied while changes wait: their keys stay', async () => {
    await start()
    await addKeys()
    await importAndEnd(() => {
      flushBefore(([command]) => command === 'TYPE')
      return addKeys()
    })
    expect([await redis.ask('DBSIZE'), await ours.ask('DBSIZE')]).toEqual([0, 101])
  })

  testWith('redis-server')('Redis reports no changes, and is emptied: the keys stay', async () => {
    await start()
    await addKeys()
    await redis.ask('ACL', 'SETUSER', 'default', '-client')
    await importAndEnd(() => flushBefore(([command]) => command === 'TYPE'))
    expect([await redis.ask('DBSIZE'), await ours.ask('DBSIZE')]).toEqual([0, 101])
  })

  testWith('redis-server')('Redis is emptied as deletions are sought: the keys stay', async () => {
    await start()
    await addKeys()
    await redis.ask('ACL', 'SETUSER', 'default', '-client')
    await importAndEnd(() => {
      let looked = 0
      // The last pass reads 101 keys, and then looks for the cluster's 102 keys twice.
      flushBefore(([command]) => /^(TYPE|EXISTS)$/.test(`${command}`) && ++looked > 101 + 102)
      return redis.ask('RENAME', '1', 'renamed')
    })
    expect([await redis.ask('DBSIZE'), await ours.ask('DBSIZE')]).toEqual([0, 102])
  })

  testWith('redis-server')(
    'another database is emptied in each pass: deletions follow',
    async () => {
      await start()
      await addKeys()
      await redis.ask('ACL', 'SETUSER', 'default', '-exists')
      const { prototype } = loadRedis().RedisSource
      let passes = 0
      await importAndEnd(() => {
        const spy = jest.spyOn(prototype, 'size').mockImplementation(async () => {
          if (++passes < 5) await redis.ask('EVAL', flushOther, 0)
          return 100
        })
        cleanup.add(() => spy.mockRestore())
        return redis.ask('EVAL', flushOther, 0)
      })
      expect(await ours.ask('EXISTS', '1')).toBe(0)
      // The interruption may cancel a pass that has just begun.
      expect(passes).toBeLessThanOrEqual(2)
    },
  )

  testWith('redis-server')(
    'databases are swapped, which Redis does not report: it is followed',
    async () => {
      await start()
      await redis.ask('MSET', 'changed', 'old', 'gone', 'old')
      await redis.ask('EVAL', "redis.call('select', 1) redis.call('set', 'changed', 'new')", 0)
      await importAndEnd(() => redis.ask('SWAPDB', 0, 1))
      expect(await contents(ours)).toEqual(await contents(redis))
    },
  )

  testWith('redis-server')('a replica is cut off from its master: it says so', async () => {
    const master = await startRedis(cleanup, ['--requirepass', PASSWORD])
    await start(['--replicaof', ...master.split(':')])
    const { stdout } = await importing(`redis://${address}`, '--once', '--json').exited
    expect(stdout).toContain('"state":"behind"')
    expect(stdout).toContain('"lostMaster":true')
    const run = (flag: string) => importing(`redis://${address}`, flag).exited
    for (const flag of ['--once', '--verify']) {
      const stdout = expect.stringMatching(/lost its master.*promoted\.\n$/)
      expect(await run(flag)).toMatchObject({ code: 1, stdout })
    }
    await redis.ask('REPLICAOF', 'NO', 'ONE')
    expect(await run('--once')).toMatchObject({ code: 0 })
  })

  testWith('redis-server')('a deleted key returns, and Redis is emptied: it stays', async () => {
    await start()
    await addKeys()
    const { prototype } = loadRedis().RedisSource
    const { has } = prototype
    let searches = 0
    const spy = jest.spyOn(prototype, 'has')
    cleanup.add(() => spy.mockRestore())
    spy.mockImplementation(async function (this: typeof prototype, key) {
      if (`${key}` === '1' && ++searches === 2) {
        await redis.ask('SET', '1', 'again')
        await until('the key is copied', async () => (await ours.ask('GET', '1')) === 'again')
        await redis.ask('FLUSHALL')
      }
      return has.call(this, key)
    })
    await importAndEnd(() => redis.ask('EVAL', flushOther, 0))
    expect([await redis.ask('DBSIZE'), await ours.ask('GET', '1')]).toEqual([0, 'again'])
  })

  testWith('redis-server')('Redis is emptied between two pages: the list stays whole', async () => {
    await start()
    await addKeys()
    const item = 'x'.repeat(100_000)
    await redis.ask('RPUSH', 'list', ...Array(50).fill(item))
    await importAndEnd(() => {
      flushBefore(([command, , from]) => command === 'LRANGE' && from !== '0')
      return redis.ask('LSET', 'list', 0, item)
    })
    expect([await redis.ask('DBSIZE'), await ours.ask('LLEN', 'list')]).toEqual([0, 50])
  })

  testWith('redis-server')(
    'all types, under writes, killed in between: both sides are equal in the end',
    async () => {
      await start()
      const random = new KeyedRandom(SEED, 'import')
      const write = async (count: number) => {
        for (let i = 0; i < count; i += 1) await redis.ask(...randomWrite(random))
      }
      await write(2 * KEYS)
      await ours.ask('SET', 'own', 'stays')
      const killed = importing(`redis://${address}`)
      await until('some keys are copied', async () => {
        await write(10)
        const [name] = await readdir(join(home, '.cassio_import'))
        return (await stat(join(home, '.cassio_import', name!))).size > 0
      })
      await killed.kill()
      await write(KEYS)
      const second = importing(`redis://${address}`)
      const isFollowing = async () => {
        await write(10)
        return second.stderr.includes('Now copying changes')
      }
      await until('changes are followed', isFollowing, COPY_PATIENCE_MS)
      await write(KEYS)
      second.signal('SIGINT')
      const { code, stdout, stderr } = await second.exited
      expect([code, stderr]).toEqual([0, expect.stringContaining('Continuing after')])
      expect(stdout).toMatch(/the cluster has all that Redis had at/)
      const replay = `CASSIO_TEST_SEED=${SEED} npx jest test/conformance/import`
      const there = await contents(ours)
      expect(there.own).toContain('stays')
      delete there.own
      expect([replay, there]).toEqual([replay, await contents(redis)])
    },
  )

  testWith('redis-server')(
    'consumer groups change after the last XADD, which Redis does not report: they are copied',
    async () => {
      await start()
      for (const id of ['1-1', '2-1', '3-1']) await redis.ask('XADD', 'jobs', id, 'f', 'v')
      await redis.ask('XGROUP', 'CREATE', 'jobs', 'workers', '0')
      await redis.ask('XGROUP', 'CREATECONSUMER', 'jobs', 'workers', 'ann')
      for (const key of ['switched', 'both']) await redis.ask('XADD', key, '1-1', 'f', 'v')
      const run = importing(`redis://${address}`)
      await until('changes are followed', () => run.stderr.includes('Now copying changes'))
      await redis.ask('XREADGROUP', 'GROUP', 'workers', 'ann', 'COUNT', 2, 'STREAMS', 'jobs', '>')
      await redis.ask('XACK', 'jobs', 'workers', '1-1')
      await redis.ask('XGROUP', 'CREATE', 'jobs', 'auditors', '$')
      for (const key of ['switched', 'both']) await ours.ask('XADD', key, '2-1', 'f', 'v')
      await redis.ask('XGROUP', 'CREATE', 'both', 'workers', '0')
      run.signal('SIGINT')
      const { code, stdout } = await run.exited
      expect([code, stdout]).toEqual([1, expect.stringMatching(/1 key.*changed both.*"both"/)])
      for (const key of ['switched', 'both']) expect(await ours.ask('XLEN', key)).toBe(2)
      for (const words of [
        ['XINFO', 'GROUPS', 'jobs'],
        ['XPENDING', 'jobs', 'workers'],
      ]) {
        expect(await ours.ask(...words)).toEqual(await redis.ask(...words))
      }
    },
  )

  byTier(test.skip, testWith('redis-server'))(
    'collections above 4 MiB, and consumer groups of small and large streams: all is copied',
    async () => {
      await start()
      const fill = `
        local text = string.rep('x', 1900)
        for i = 1, 2300 do
          redis.call('rpush', 'list', text .. i)
          redis.call('hset', 'hash', i, text)
          redis.call('xadd', 'large', i .. '-1', 'f', text)
          if i < 9 then redis.call('xadd', 'small', i .. '-1', 'f', 'v') end
        end
        for _, key in ipairs({ 'large', 'small' }) do
          redis.call('xgroup', 'create', key, 'idle', '$')
          redis.call('xgroup', 'create', key, 'workers', '0')
          redis.call('xgroup', 'createconsumer', key, 'workers', 'new')
          redis.call('xreadgroup', 'group', 'workers', 'ann', 'count', 3, 'streams', key, '>')
          redis.call('xreadgroup', 'group', 'workers', 'bob', 'count', 2100, 'streams', key, '>')
          redis.call('xclaim', key, 'workers', 'bob', 0, '2-1', 'idle', 3600000)
          redis.call('xack', key, 'workers', '1-1')
          redis.call('xdel', key, '3-1')
        end
        redis.call('expire', 'list', 5000)`
      await redis.ask('EVAL', fill, 0)
      const url = `redis://${address}`
      const { code, stdout } = await importing(url, '--once', '--json').exited
      const totals = JSON.parse(stdout.trim().split('\n').at(-1)!)
      expect([code, totals]).toMatchObject([0, { imported: 4, leftBehind: [] }])
      expect(isDeepStrictEqual(await contents(ours), await contents(redis))).toBe(true)
      for (const key of ['large', 'small']) {
        for (const words of [
          ['XINFO', 'GROUPS', key],
          ['XPENDING', key, 'workers'],
          ['XAUTOCLAIM', key, 'workers', 'eve', 3_000_000, '0', 'COUNT', 1],
        ]) {
          expect([words, await ours.ask(...words)]).toEqual([words, await redis.ask(...words)])
        }
      }
      await ours.ask('XACK', 'large', 'workers', '2100-1')
      const verified = await importing(url, '--verify').exited
      expect(verified.stdout).toMatch(/^value {4}"large"\ncompared 4 keys: 1 differ\n$/)
    },
  )

  testWith('redis-server')(
    'keys that cannot be copied are named, and Redis need not report changes',
    async () => {
      await start(['--requirepass', PASSWORD])
      const refused = await importing(`redis://${address}`, '--once').exited
      expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('REDISCLI_AUTH')])
      await redis.ask('AUTH', PASSWORD)
      await redis.ask(
        'ACL',
        'SETUSER',
        'ann',
        'on',
        `>${PASSWORD}`,
        '~*',
        '+@all',
        '-client|tracking',
      )
      await redis.ask('SETRANGE', 'large', 2 * 1024 * 1024, 'x')
      await redis.ask('SET', '', 'no name')
      await redis.ask('XADD', 'stream', '5-1', 'a', 'b')
      await redis.ask('XGROUP', 'CREATE', 'stream', 'workers', '0')
      await redis.ask('SET', 'ryan', 'jiang')
      const file = join(home, 'password')
      await writeFile(file, `${PASSWORD}\r\n`)
      const url = `redis://ann@${address}`
      const { code, stdout } = await importing(url, '--once', '--password-file', file, '--json')
        .exited
      expect([code, JSON.parse(stdout)]).toMatchObject([1, { imported: 2 }])
      const left = (JSON.parse(stdout) as { leftBehind: { reason: string }[] }).leftBehind
      expect(left.toSorted((a, b) => (a.reason < b.reason ? -1 : 1))).toEqual([
        { reason: 'key', keys: 1, examples: [''] },
        { reason: 'large', keys: 1, examples: ['large'] },
      ])
      expect(await ours.ask('XRANGE', 'stream', '-', '+')).toEqual([['5-1', ['a', 'b']]])
      expect(await ours.ask('XPENDING', 'stream', 'workers')).toEqual([0, null, null, null])
      await ours.ask('SET', 'ryan', 'other')
      const verified = await importing(url, '--verify', '--password-file', file).exited
      expect([verified.code, verified.stdout]).toEqual([
        1,
        expect.stringMatching(/^value {4}"ryan"\ncompared 4 keys: 1 differ\nnot copied: /),
      ])
    },
  )
})
