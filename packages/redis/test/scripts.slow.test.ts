import { sha1Of } from '@cassiopeia/protocol'
import { Forwarder } from '../../kv/src/replication/paxos/forwarder'
import { withCluster } from '../../kv/test/node/support'
import { forwardAllAt } from '../../kv/test/replication/transactions/internals'
import { encodeRequest, errorText, expectAnswers, RespClient } from './resp-client'

/** What redis-py, Redlock and others release a lock by. */
const RELEASE =
  "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"
const LIMIT = `
  local count = redis.call('incr', KEYS[1])
  if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
  return { count, redis.call('pttl', KEYS[1]) }`

describe('resp: scripts', () => {
  test('resp: EVAL, EVALSHA, SCRIPT: a script acts atomically on its key', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      const [client, other] = clients
      const ask = (...words: string[]) => cluster.run(client!.ask(...words))
      expect(await ask('SET', 'lock', 'me')).toBe('OK')
      expect(await ask('EVAL', RELEASE, '1', 'lock', 'you')).toBe(0)
      expect(await ask('EVAL', RELEASE, '1', 'lock', 'me')).toBe(1)
      expect(await ask('EXISTS', 'lock')).toBe(0)

      const sha1 = (await ask('SCRIPT', 'LOAD', LIMIT)) as string
      expect(await ask('SCRIPT', 'EXISTS', sha1, 'nothing')).toEqual([1, 0])
      const unknown = await cluster.run(other!.ask('EVALSHA', sha1, '1', 'n', '5000'))
      expect(errorText(unknown)).toBe('NOSCRIPT No matching script. Please use EVAL.')
      const answers = await cluster.run(
        Promise.all(
          clients.flatMap((each) =>
            Array.from({ length: 5 }, () => each.ask('EVAL', LIMIT, '1', 'n', '5000')),
          ),
        ),
      )
      const counts = answers.map((answer) => (answer as number[])[0])
      expect(counts.sort((a, b) => a! - b!)).toEqual(Array.from({ length: 15 }, (_, i) => i + 1))
      expect(((await ask('EVALSHA', sha1, '1', 'n', '1')) as number[])[1]).toBeGreaterThan(3_000)
    })
  })

  test('resp: what scripts cannot do: refused, and then nothing has changed', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [['SET k 1', 'OK']])
      const fail = async (...words: string[]) =>
        errorText(await cluster.run(client.ask('EVAL', ...words)))
      const write = "redis.call('set', KEYS[1], 2)"
      expect(await fail(`${write} error('no')`, '1', 'k')).toMatch(
        /^ERR user_script:1: no script: /,
      )
      expect(await fail(`${write} redis.call('set', 'other', 2) error('no')`, '1', 'k')).toMatch(
        /^ERR user_script:1: no script: /,
      )
      expect(await fail(`${write} return redis.call('geoadd', 'a', 'b')`, '1', 'k')).toMatch(
        /^ERR Unknown Redis command called from script/,
      )
      expect(await fail(`${write} return redis.call('blpop', 'l', 0)`, '1', 'k')).toMatch(
        /^ERR This Redis command is not allowed from script/,
      )
      expect(await fail(`${write} while true do end`, '1', 'k')).toMatch(/the script was stopped/)
      expect(await fail('return 1', 'x')).toBe('ERR value is not an integer or out of range')
      await expectAnswers(cluster, client, [['MGET k other', ['1', null]]])
    })
  })

  test('resp: scripts on several keys, declared or not: are never seen half done', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      const move = `
        local id = redis.call('lpop', KEYS[1])
        if not id then return false end
        redis.call('hset', 'job:' .. id, 'state', 'active', 'options', cjson.encode(cmsgpack.unpack(ARGV[1])))
        redis.call('rpush', KEYS[2], id)
        return { id, redis.call('llen', KEYS[1]) + redis.call('llen', KEYS[2]) }`
      const ids = Array.from({ length: 12 }, (_, i) => String(i))
      await cluster.run(clients[0]!.ask('RPUSH', 'waiting', ...ids))
      const options = Buffer.from([0x81, 0xa1, 0x61, 0x01])
      const moved = await cluster.run(
        Promise.all(
          clients.flatMap((each) =>
            Array.from({ length: 5 }, () =>
              each.ask('EVAL', move, '2', 'waiting', 'active', options),
            ),
          ),
        ),
      )
      const found = moved.flatMap((answer) => (answer === null ? [] : [answer as [string, number]]))
      expect(found.map(([id]) => Number(id)).toSorted((a, b) => a - b)).toEqual(ids.map(Number))
      expect(new Set(found.map(([, length]) => length))).toEqual(new Set([12]))
      await expectAnswers(cluster, clients[1]!, [
        ['LLEN waiting', 0],
        ['LLEN active', 12],
        ['HGET job:7 options', '{"a":1}'],
      ])
    })
  })

  test('resp: scripts that publish: once, when they are done', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const [client, listener] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      await expectAnswers(cluster, listener, [['SUBSCRIBE news', ['subscribe', 'news', 1]]])
      const publish = `
        redis.call('set', KEYS[1], 1)
        redis.call('incr', 'other')
        return redis.call('publish', 'news', redis.call('get', 'other'))`
      expect(await cluster.run(client.ask('EVAL', publish, '1', 'k'))).toBe(1)
      expect(await cluster.run(listener.next())).toEqual(['message', 'news', '1'])
    })
  })

  test.each([false, true])(
    'resp: a returned error undoes nothing; forwarded: %s',
    async (isFar) => {
      await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
        const [client, listener] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
        if (isFar) forwardAllAt(cluster, 0)
        await expectAnswers(cluster, listener, [['SUBSCRIBE news', ['subscribe', 'news', 1]]])
        const deny = "redis.call('publish','news',redis.call('incr','n'))return{err='DENIED'}"
        await expectAnswers(cluster, client, [
          [`EVAL ${deny} 1 n`, 'DENIED'],
          ['MULTI', 'OK'],
          [`EVAL ${deny} 1 n`, 'QUEUED'],
          ['EXEC', [new Error('DENIED')]],
          ['GET n', '2'],
        ])
        for (const n of '12')
          expect(await cluster.run(listener.next())).toEqual(['message', 'news', n])
      })
    },
  )

  test.each([false, true])(
    'resp: MULTI keeps the order of messages; contended: %s',
    async (isBusy) => {
      await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
        const [client, listener] = [
          await RespClient.dial(cluster),
          await RespClient.dial(cluster, 1),
        ]
        if (isBusy) forwardAllAt(cluster, 0)
        await expectAnswers(cluster, listener, [['SUBSCRIBE news', ['subscribe', 'news', 1]]])
        await expectAnswers(cluster, client, [
          ['MULTI', 'OK'],
          ['PUBLISH news 1', 'QUEUED'],
          ["EVAL redis.call('incr','n')redis.call('publish','news',2) 1 n", 'QUEUED'],
          ['PUBLISH news 3', 'QUEUED'],
          ['EXEC', [1, null, 1]],
        ])
        for (const n of '123')
          expect(await cluster.run(listener.next())).toEqual(['message', 'news', n])
      })
    },
  )

  test('resp: SCRIPT FLUSH in MULTI removes only the scripts that came before it', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const [before, after] = ['return(1)', 'return(2)'].map((text) => sha1Of(Buffer.from(text)))
      await expectAnswers(cluster, await RespClient.dial(cluster), [
        ['MULTI', 'OK'],
        ['EVAL return(1) 0', 'QUEUED'],
        ['SCRIPT FLUSH', 'QUEUED'],
        ['EVAL return(2) 0', 'QUEUED'],
        [`EVALSHA ${before} 0`, 'QUEUED'],
        [`EVALSHA ${after} 0`, 'QUEUED'],
        ['EXEC', [1, 'OK', 2, new Error('NOSCRIPT No matching script. Please use EVAL.'), 2]],
        [`SCRIPT EXISTS ${before} ${after}`, [0, 1]],
      ])
    })
  })

  test.each([false, true])(
    "resp: a script's PUBLISH counts patterns; forwarded: %s",
    async (isFar) => {
      await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
        const [client, listener] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
        if (isFar) forwardAllAt(cluster, 0)
        await expectAnswers(cluster, listener, [['PSUBSCRIBE n*', ['psubscribe', 'n*', 1]]])
        const publish = "redis.call('incr','n')return(redis.call('publish',ARGV[1],1))"
        await expectAnswers(cluster, client, [
          [`EVAL ${publish} 1 n news`, 1],
          [`EVAL ${publish} 1 n other`, 0],
        ])
      })
    },
  )

  test("resp: a script's own error about memory does not abort its MULTI", async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['MULTI', 'OK'],
        ['INCR n', 'QUEUED'],
      ])
      await cluster.run(client.ask('EVAL', "error('not enough memory for this job')", 0))
      await expectAnswers(cluster, client, [['EXEC', [1, expect.any(Error)]]])
    })
  })

  test('resp: scripts that scan all keys, and other commands that are not transactional', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [['MSET user:1 a user:2 b other c', 'OK']])
      const ask = (script: string, ...words: string[]) =>
        cluster.run(client.ask('EVAL', script, ...words))
      const look = `
        local before = redis.call('keys', 'user:*')
        redis.call('set', KEYS[1], 'new')
        redis.call('del', 'user:1')
        local after = redis.call('keys', 'user:*')
        table.sort(before)
        table.sort(after)
        return { before, after, redis.call('dbsize') }`
      expect(await ask(look, '1', 'user:3')).toEqual([
        ['user:1', 'user:2'],
        ['user:2', 'user:3'],
        3,
      ])
      const deleteAll = `
        local cursor, count = '0', 0
        repeat
          local page = redis.call('scan', cursor, 'MATCH', ARGV[1], 'COUNT', 2)
          cursor = page[1]
          if #page[2] > 0 then count = count + redis.call('del', unpack(page[2])) end
        until cursor == '0'
        return count`
      expect(await ask(deleteAll, '0', 'user:*')).toBe(2)
      await expectAnswers(cluster, client, [['KEYS *', ['other']]])
      const others = `return {
        redis.call('ping').ok, redis.call('ping', 'a'), redis.call('echo', 'b'),
        redis.call('memory', 'usage', 'other') > 5, redis.call('memory', 'usage', 'none') }`
      expect(await ask(others, '0')).toEqual(['PONG', 'a', 'b', 1, null])
      const keys = "local all = {} for i = 1, 40 do all[redis.call('randomkey')] = true end"
      await expectAnswers(cluster, client, [['MSET a 1 b 2 c 3', 'OK']])
      expect(await ask(`${keys} return (next(all, next(all))) ~= nil`, '0')).toBe(1)
      const random = 'return tostring(math.random())'
      expect(await ask(random, '0')).not.toBe(await ask(random, '0'))
      expect(
        errorText(await ask("return redis.call('xread', 'block', 0, 'streams', 's', '$')", '0')),
      ).toMatch(/^ERR xread command is not allowed with BLOCK option from scripts/)
    })
  })

  test('resp: a read-only node runs a script until it writes, and forwards none', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const writer = await RespClient.dial(cluster, 1)
      await cluster.run(writer.ask('SET', 'lock', 'me'))
      await cluster.run(cluster.restart(0, { readOnly: true }))
      await cluster.advance(2_000)
      forwardAllAt(cluster, 0)
      const client = await RespClient.dial(cluster, 0)
      const ask = (...words: string[]) => cluster.run(client.ask(...words))
      const refused = new Error("READONLY You can't write against a read only replica.")
      expect(await ask('EVAL', RELEASE, '1', 'lock', 'you')).toBe(0)
      expect(await ask('EVAL', RELEASE, '1', 'lock', 'me')).toEqual(refused)
      await ask('MULTI')
      for (const owner of ['me', 'you'])
        await ask('EVALSHA', sha1Of(Buffer.from(RELEASE)), '1', 'lock', owner)
      expect(await ask('EXEC')).toEqual([refused, 0])
      expect(await ask('GET', 'lock')).toBe('me')
    })
  })

  test('resp: scripts: the shebang line sets their flags', async () => {
    await withCluster({ nodes: 1, seed: 6 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const ask = (script: string) => cluster.run(client.ask('EVAL', script, '0'))
      expect(await ask('#!lua\nreturn 1')).toBe(1)
      expect(await ask('\ufeff#!lua flags=no-writes,allow-stale\r\nreturn 2')).toBe(2)
      expect(errorText(await ask("#!lua flags=no-writes\nredis.call('set', 'a', 1)"))).toMatch(
        /^ERR Write commands are not allowed from read-only scripts\. .* on @user_script:2\.$/,
      )
      for (const [line, problem] of [
        ['#!lua flags=fast', 'ERR Unexpected flag in script shebang: fast'],
        ['#!lua name=a', 'ERR Unknown lua shebang option: name=a'],
        ['#!python', 'ERR Unexpected engine in script shebang: #!python'],
      ]) {
        expect(errorText(await ask(`${line}\nreturn 1`))).toBe(problem)
      }
      expect(errorText(await ask('#!lua'))).toBe('ERR Invalid script shebang')
      expect(errorText(await cluster.run(client.ask('SCRIPT', 'LOAD', 'return )')))).toMatch(
        /^ERR Error compiling script \(new function\): user_script:1: /,
      )
    })
  })

  test.each([
    ['by one node', 1, false],
    ['by three nodes', 3, false],
    ['after another node had no answers', 3, true],
  ])(
    'resp: a pipeline of scripts that look at all keys: each sees what those before it did: %s',
    async (_, nodes, isPassedOn) => {
      const asked = jest.spyOn(Forwarder.prototype, 'runOnce')
      await withCluster({ nodes, seed: 7 }, async (cluster) => {
        const client = await RespClient.dial(cluster, nodes - 1)
        if (isPassedOn) forwardAllAt(cluster, nodes - 1)
        const count = "return { redis.call('get', KEYS[1]), #redis.call('keys', '*') }"
        const set = "return redis.call('set', KEYS[1], ARGV[1])"
        const requests = [1, 2, 3].flatMap((i) => [
          ['EVAL', count, '1', 'k1'],
          ['EVAL', set, '1', `k${i}`, 'value'],
        ])
        client.write(Buffer.concat(requests.map((request) => encodeRequest(request))))
        const answers = []
        for (const _request of requests) answers.push(await cluster.run(client.next()))
        const expected = [[null, 0], 'OK', ['value', 1], 'OK', ['value', 2], 'OK']
        expect(answers).toEqual(expected)
      })
      expect(asked.mock.calls.length > 0).toBe(isPassedOn)
      asked.mockRestore()
    },
  )
})
