import { inKeyspace } from '@cassiopeia/protocol'
import { createKeyspaces, editKeyspace } from '../../../server/test/protocols/keyspace-support'
import { NO_CHANNELS, NO_COMMAND, NO_KEYS, withRedisUsers } from '../permissions/support'
import { encodeRequest } from '../resp-client'

const UNKNOWN = 'ERR DB index is out of range; the keyspaces are 0 (default), 1 (shop), 2 (logs)'
const DROPPED = /^ERR CASSIO_NO_KEYSPACE the keyspace "shop" was dropped; the keyspaces are 0/

describe('resp keyspaces', () => {
  test('resp: SELECT by number or name, in MULTI and in scripts: commands follow it', () =>
    withRedisUsers(async ({ cluster, root }) => {
      await root.expect(
        ['SELECT 1', 'ERR DB index is out of range'],
        ['SELECT shop', 'ERR value is not an integer or out of range'],
        ['SELECT 0', 'OK'],
        ['MULTI', 'OK'],
        ['SELECT 1', 'ERR DB index is out of range'],
        ['EXEC', /^EXECABORT/],
      )
      await createKeyspaces(cluster, 'shop', 'logs')
      await root.expect(
        ['SET k 0', 'OK'],
        ['SELECT 3', UNKNOWN],
        ['SELECT shpo', /^ERR CASSIO_NO_KEYSPACE .*"shpo"; keyspaces: default, shop, logs$/],
        ['SELECT shop', 'OK'],
        ['CLIENT INFO', / db=1 /],
        ['CONFIG GET databases', ['databases', '3']],
        ['GET k', null],
        ['WATCH k', 'OK'],
        ['SELECT 0', 'OK'],
        ['SET k 0', 'OK'],
        ['SELECT 1', 'OK'],
        ['MULTI', 'OK'],
        ['SET k 1', 'QUEUED'],
        ['SELECT 2', 'QUEUED'],
        ['SET k 2', 'QUEUED'],
        ['EXEC', ['OK', 'OK', 'OK']],
        ['GET k', '2'],
        ['MULTI', 'OK'],
        ['SELECT 1', 'QUEUED'],
        ['DISCARD', 'OK'],
        ['MULTI', 'OK'],
        ['SELECT 3', UNKNOWN],
        ['SET k lost', 'QUEUED'],
        ['EXEC', /^EXECABORT/],
        [
          "EVAL redis.call('select',1)return{redis.call('get','k'),redis.call('dbsize')} 0",
          ['1', 1],
        ],
        ['GET k', '2'],
        ['RANDOMKEY', 'k'],
        ['INFO keyspace', /^# Keyspace\s+db0:keys=1,\S+\s+db1:keys=1,\S+\s+db2:keys=1,/],
        ['MOVE k 1', 0],
        ['MOVE k 2', 'ERR source and destination objects are the same'],
        ['MOVE k 3', 'ERR DB index is out of range'],
        ['COPY k k DB 3', 'ERR DB index is out of range'],
        ['COPY k copy DB 0', 1],
        ['RENAME k moved', 'OK'],
        ['MOVE moved 0', 1],
        ['DBSIZE', 0],
        ['SELECT default', 'OK'],
        ['MGET k copy moved', ['0', '2', '2']],
        ['SELECT 1', 'OK'],
        ['FLUSHDB', 'OK'],
        ['DBSIZE', 0],
        ['SET k 1', 'OK'],
        ['SELECT 0', 'OK'],
        ['DBSIZE', 3],
        ['FLUSHDB', 'OK'],
        ['SELECT 1', 'OK'],
        ['KEYS *', ['k']],
        ['SELECT 2', 'OK'],
        ['FLUSHALL', 'OK'],
        ['SELECT 1', 'OK'],
        ['KEYS *', []],
        ['RESET', 'RESET'],
        ['AUTH a_secret_that_is_long_enough', 'OK'],
        ['CLIENT INFO', / db=0 /],
      )
    }))

  test('resp: a script declares keys that cannot exist: only their use fails', () =>
    withRedisUsers(async ({ cluster, root }) => {
      await createKeyspaces(cluster, 'shop')
      const prefixed = "return redis.call('incr', KEYS[1] .. KEYS[2])"
      for (const number of [0, 1]) {
        await root.expect([`SELECT ${number}`, 'OK'])
        expect(await root.ask(['EVAL', prefixed, '2', '', 'n'])).toBe(1)
        expect(await root.ask(['EVAL', 'return #KEYS[1]', '1', 'x'.repeat(70_000)])).toBe(70_000)
        await root.ask('MULTI')
        await root.ask(['EVAL', prefixed, '2', '', 'n'])
        await root.expect(['EXEC', [2]])
        expect(await root.ask(['EVAL', prefixed, '2', '', ''])).toMatch(/the key has 0 bytes/)
      }
    }))

  test('resp: a pipeline in keyspaces: keeps its order; SCAN and large collections work', () =>
    withRedisUsers(
      async ({ cluster, root }) => {
        await createKeyspaces(cluster, 'shop', 'logs')
        const lines = [
          'SELECT 1',
          'SET n 5',
          'INCR n',
          'INCR n',
          'GET n',
          'SELECT 2',
          'INCR n',
          'GET n',
        ]
        root.client.write(Buffer.concat(lines.map((line) => encodeRequest(line.split(' ')))))
        const answers = await cluster.run(Promise.all(lines.map(() => root.client.next())))
        expect(answers).toEqual(['OK', 'OK', 6, 7, '7', 'OK', 1, '1'])

        const names = Array.from({ length: 40 }, (_, i) => `key${i}`)
        await root.ask(['MSET', ...names.flatMap((name) => [name, 'v'])])
        const found: string[] = []
        let cursor = '0'
        do {
          const [next, keys] = (await root.ask(`SCAN ${cursor} MATCH key*`)) as [string, string[]]
          found.push(...keys)
          cursor = next
        } while (cursor !== '0')
        expect(found.sort()).toEqual(names.toSorted())

        const items = names.map((name) => name.padEnd(1_000))
        await root.ask(['RPUSH', 'large', ...items])
        await root.expect(['COPY large copy DB 1', 1], ['MOVE large 1', 1], ['SELECT 1', 'OK'])
        await editKeyspace(cluster, { action: 'drop', name: 'logs', purge: true })
        await root.expect(['LRANGE large 0 -1', items], ['LRANGE copy 0 -1', items])
      },
      { nodes: 3 },
    ))

  test('resp: a keyspace is changed or dropped: its connections follow, and never reach its successor', () =>
    withRedisUsers(async ({ cluster, root }) => {
      await createKeyspaces(cluster, 'shop')
      await root.expect(['SELECT 1', 'OK'], ['CASSIO.CONSISTENCY', 'QUORUM'], ['SET k v', 'OK'])
      await editKeyspace(cluster, { action: 'change', name: 'shop', level: 'LOCAL_ONE' })
      await root.expect(['CASSIO.CONSISTENCY', 'LOCAL_ONE'], ['CASSIO.CONSISTENCY all', 'OK'])
      await root.expect(['SELECT 0', 'OK'], ['SELECT 1', 'OK'], ['CASSIO.CONSISTENCY', 'ALL'])
      await editKeyspace(cluster, { action: 'change', name: 'shop', ttlMs: 900_000 })
      await root.expect(
        ['SET a v', 'OK'],
        ['SADD b v', 1],
        ['TTL a', 900],
        ['TTL b', 900],
        ['TTL k', -1],
      )
      await editKeyspace(cluster, { action: 'change', name: 'shop', quotaBytes: 1 })
      await cluster.advance(5_000)
      await root.expect(
        ['SET a v', /^OOM CASSIO_QUOTA/],
        ['SADD b w', /^OOM CASSIO_QUOTA/],
        ['DEL a', 1],
      )
      const blocked = root.client.ask('BLPOP', 'queue', 0)
      await cluster.advance(100)
      await editKeyspace(cluster, { action: 'drop', name: 'shop' })
      expect(String(await cluster.run(blocked))).toContain('CASSIO_NO_KEYSPACE')
      await editKeyspace(cluster, { action: 'undrop', name: 'shop' })
      await root.expect(['GET k', 'v'])
      await editKeyspace(cluster, { action: 'drop', name: 'shop', purge: true })
      await createKeyspaces(cluster, 'shop')
      for (const line of ['GET k', 'SET k v', 'INCR n', 'KEYS *', 'FLUSHDB', 'EVAL return(1) 0']) {
        await root.expect([line, DROPPED])
      }
      for (const family of ['MEMORY', 'OBJECT', 'XINFO', 'XGROUP']) {
        expect(await cluster.run(root.client.ask(family, 'HELP'))).toContain('HELP')
      }
      await root.expect(['MEMORY USAGE k', DROPPED], ['XGROUP DESTROY k g', DROPPED])
      await root.expect(['PING', 'PONG'], ['SELECT 1', 'OK'], ['GET k', null])
    }))

  test('resp: grants of one keyspace: reach no other, by any command or channel', () =>
    withRedisUsers(async ({ cluster, access, root, user }) => {
      await createKeyspaces(cluster, 'shop', 'logs')
      const ann = await user('ann', '~* +@all')
      const [bob, listener] = [await user('bob', '+@all'), await user('bob', '+@all')]
      const rule = {
        do: 'grant-in',
        kind: 'write',
        prefix: Buffer.alloc(0),
        keyspace: 'shop',
      } as const
      await access.edit({ do: 'change-user', name: 'bob', rules: [rule] })
      for (const number of [2, 1, 0])
        await root.expect([`SELECT ${number}`, 'OK'], ['SET k v', 'OK'])

      const whole = inKeyspace(cluster.node(0).context.keyspace.named('shop').id, Buffer.from('k'))
      for (const caller of [root, ann, bob]) {
        for (const words of [
          ['GET', whole],
          ['SET', whole, 'v'],
          ['EVAL', 'return redis.call("get", ARGV[1])', '0', whole],
          ['EVAL', whole, '0'],
        ]) {
          expect(await caller.ask(words)).toMatch(/CASSIO_INVALID .* belong to keyspaces/)
        }
      }
      await root.ask(['RPUSH', 'names', whole])
      await root.expect(['SORT names ALPHA GET *', [null]])
      expect(await root.ask(['KEYS', whole])).toEqual([])

      await ann.expect(['COPY k x DB 1', NO_KEYS], ['MOVE k 1', NO_KEYS], ['SELECT 1', 'OK'])
      await ann.expect(['GET k', NO_KEYS], ['FLUSHDB', NO_COMMAND], ['KEYS *', /^NOPERM/])
      await ann.expect(['SUBSCRIBE __keyspace@1__:k', NO_CHANNELS])
      await bob.expect(
        ['GET k', NO_KEYS],
        ['FLUSHALL', NO_COMMAND],
        ['SELECT 1', 'OK'],
        ['GET k', 'v'],
      )
      await bob.expect(["EVAL redis.call('select',2)return(redis.call('get','k')) 0", /NOPERM/])
      await bob.expect(['FLUSHALL', 'OK'], ['DBSIZE', 0])
      await root.expect(['GET k', 'v'], ['SELECT 2', 'OK'], ['GET k', 'v'])

      await listener.expect(['PSUBSCRIBE __key*', ['psubscribe', '__key*', 1]])
      await root.expect(['SET k w', 'OK'], ['SELECT 0', 'OK'], ['SET k w', 'OK'])
      await cluster.advance(500)
      await bob.expect(['SET k w', 'OK'])
      expect([await listener.next(), await listener.next()]).toEqual([
        ['pmessage', '__key*', '__keyspace@1__:k', 'set'],
        ['pmessage', '__key*', '__keyevent@1__:set', 'k'],
      ])
    }))
})
