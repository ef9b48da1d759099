import { FILE_KEY_PREFIX, type TokenAnswer } from '@cassiopeia/protocol'
import { Forwarder } from '../../../kv/src/replication/paxos/forwarder'
import { KeyService } from '../../../kv/src/services/keys/key-service'
import { forwardAllAt } from '../../../kv/test/replication/transactions/internals'
import { createKeyspaces } from '../../../server/test/protocols/keyspace-support'
import { encodeRequest } from '../resp-client'
import { NO_CHANNELS, NO_COMMAND, NO_KEYS, withRedisUsers } from './support'

const WRONG = 'WRONGPASS invalid username-password pair or user is disabled.'
const NO_AUTH = 'NOAUTH Authentication required.'
const GET = "return redis.call('get', ARGV[1])"
const pipeline = (...requests: readonly (readonly string[])[]) =>
  Buffer.concat(requests.map((words) => encodeRequest(words)))

describe('resp permissions: logins', () => {
  test('resp: AUTH and HELLO: take passwords and tokens; a failure keeps the login; RESET ends it', () =>
    withRedisUsers(async ({ access, root, dial }) => {
      await root.expect(['ACL SETUSER ryan on >pw ~my:* +@all', 'OK'])
      const { token } = await access.call<TokenAnswer>('token', { user: 'ryan', ttlMs: 60_000 })
      const client = await dial()
      const hello = await client.ask('HELLO 3 AUTH ryan pw SETNAME app')
      expect((hello as Map<string, unknown>).get('proto')).toBe(3)
      await client.expect(
        ['CLIENT INFO', /name=app .* user=ryan /],
        ['AUTH ryan wrong', WRONG],
        ['AUTH ryan ', WRONG],
        ['AUTH unknown pw', WRONG],
        ['AUTH pw', WRONG],
        [`AUTH other ${token}`, `${WRONG} The reason: the token belongs to another user`],
        ['ACL WHOAMI', 'ryan'],
        ['RESET', 'RESET'],
        ['GET my:a', NO_AUTH],
        [`AUTH ${token}`, 'OK'],
        ['SET my:a 1', 'OK'],
        ['SET their:a 1', NO_KEYS],
        [`AUTH ryan ${token}`, 'OK'],
        ['GET my:a', '1'],
      )
      expect(await client.next()).toBe('closed')
    }))

  test('resp: requests pipelined behind AUTH: wait for it, and get the limits of its result', () =>
    withRedisUsers(async ({ root, dial }) => {
      await root.expect(['ACL SETUSER ryan on >pw ~my:* +@all', 'OK'])
      const long = ['RPUSH', 'my:l', ...new Array<string>(50).fill('x'.repeat(20_000))]
      const [right, wrong] = [await dial(), await dial()]
      right.client.write(pipeline(['AUTH', 'ryan', 'pw'], long, ['GET', 'my:a']))
      right.client.end()
      expect([await right.next(), await right.next(), await right.next()]).toEqual(['OK', 50, null])
      wrong.client.write(pipeline(['AUTH', 'ryan', 'no'], ['GET', 'my:a'], long))
      expect([await wrong.next(), await wrong.next()]).toEqual([WRONG, NO_AUTH])
      expect(await wrong.next()).toMatch(/^ERR Protocol error/)
    }))

  test('resp: a user is removed or disabled: its connections to all nodes end', () =>
    withRedisUsers(
      async ({ root, user }) => {
        const idle = await user('ryan', '~my:* +@all', 1)
        const blocked = await user('anna', '~my:* +@all', 2)
        const admin = await user('admin', '+@cassio-users')
        blocked.client.write(pipeline(['BLPOP', 'my:l', '0']))
        await root.expect(['ACL DELUSER ryan unknown', 1], ['ACL SETUSER anna off', 'OK'])
        expect(await idle.next()).toBe('closed')
        expect(await blocked.next()).toMatch(/^NOAUTH .* the user anna is disabled/)
        expect(await blocked.next()).toBe('closed')
        await admin.expect(['ACL DELUSER admin', 1], ['PING', 'closed'])
      },
      { nodes: 3 },
    ))

  test('resp: a grant is lost: blocked commands fail, EXEC aborts, and subscribers are closed', () =>
    withRedisUsers(async ({ root, user }) => {
      const connect = () => user('ryan', '~a:* ~b:* &a:* &b:* +@all')
      const [moving, reading, queuing] = [await connect(), await connect(), await connect()]
      const [watching, losing, keeping] = [await connect(), await connect(), await connect()]
      moving.client.write(pipeline(['BLMOVE', 'a:l', 'b:l', 'LEFT', 'LEFT', '0']))
      reading.client.write(pipeline(['XREAD', 'BLOCK', '0', 'STREAMS', 'b:x', '$']))
      await queuing.expect(['MULTI', 'OK'], ['SET a:1 v', 'QUEUED'], ['GET b:1', 'QUEUED'])
      await watching.expect(['WATCH b:1', 'OK'], ['MULTI', 'OK'])
      await losing.ask('PSUBSCRIBE b:*')
      await keeping.ask('SUBSCRIBE a:news')
      await root.expect(
        ['ACL SETUSER ryan resetkeys resetchannels ~a:* &a:*', 'OK'],
        ['RPUSH a:l job', 1],
        ['PUBLISH b:news hello', 0],
        ['PUBLISH a:news hello', 1],
      )
      expect(await moving.next()).toMatch(NO_KEYS)
      expect(await reading.next()).toMatch(NO_KEYS)
      await queuing.expect(['EXEC', /^EXECABORT .* NOPERM/], ['GET a:1', null], ['LLEN a:l', 1])
      await watching.expect(['EXEC', /^EXECABORT .* NOPERM/])
      expect(await losing.next()).toBe('closed')
      expect(await keeping.next()).toEqual(['message', 'a:news', 'hello'])
    }))

  test('resp: AUTH within MULTI: later commands are checked for the new user', () =>
    withRedisUsers(async ({ root, user }) => {
      await user('ryan', '~my:* +@all')
      await root.expect(['MULTI', 'OK'], ['AUTH ryan pw', 'QUEUED'], ['GET their:a', 'QUEUED'])
      expect(String(await root.ask('EXEC'))).toMatch(/^OK,Error: NOPERM/)
    }))

  test.each(['INCR their:a', "EVAL return(redis.call('incr','their:a')) 0"])(
    'resp: AUTH within MULTI: an earlier %s runs as the former user',
    (first) =>
      withRedisUsers(async ({ root, user }) => {
        await user('ryan', '~my:* +@all')
        await root.pipeline(['MULTI', first, 'PUBLISH c m', 'AUTH ryan pw', 'INCR my:a', first])
        expect(String(await root.ask('EXEC'))).toMatch(/^1,0,OK,1,Error: /)
      }),
  )

  test('resp: AUTH within MULTI: an earlier script scans as the former user', () =>
    withRedisUsers(async ({ root, user }) => {
      await user('ryan', '~my:* +@all')
      const scan = "EVAL return(redis.call('keys','*')) 0"
      await root.pipeline(['SET their:a 1', 'MULTI', scan, 'AUTH ryan pw', scan])
      expect(await root.ask('EXEC')).toEqual([['their:a'], 'OK', []])
    }))

  test.each([
    ['ACL SETUSER ryan ~their:*|AUTH ryan pw', /^1,OK,OK,2,1$/],
    ['ACL SETUSER ryan wrong|AUTH ryan pw', /^1,Error: ERR.*,OK,2,Error: NOPERM/],
    ['ACL SETUSER new on >word ~my:* +@all|AUTH new word', /^1,OK,OK,2,Error: NOPERM/],
    ['ACL DELUSER ryan|AUTH ryan pw', /^1,1,Error: WRONGPASS.*,2,1$/],
    ['SET b 1|DBSIZE|HELLO 2 AUTH ryan pw|DBSIZE', /^1,OK,2,server.*,1,2,Error: NOPERM/],
    ['INFO cluster|AUTH ryan pw|ACL WHOAMI', /^1,#.*,OK,ryan,2,Error: NOPERM/s],
    ['AUTH ryan pw|ACL SETUSER ryan ~their:*', /^1,OK,OK,2,1$/],
    ['AUTH ryan pw|ACL SETUSER ryan resetkeys ~their:*', /^1,OK,OK,Error: NOPERM.*,1$/],
    ['AUTH ryan pw|ACL SETUSER ryan ~* -flushall|FLUSHDB', /^1,OK,OK,Error: NOPERM.*,2,1$/],
    [
      'ACL SETUSER ryan -@admin|AUTH ryan pw|ACL SETUSER ryan ~*',
      /^1,OK,OK,Error: NOPERM.*,2,Error: NOPERM/,
    ],
  ])('resp: a MULTI with %s: one commit, with the user at each place', (lines, reply) =>
    withRedisUsers(async ({ root, user }) => {
      await user('ryan', '~my:* +@all +@cassio-users')
      const commits = jest.spyOn(KeyService.prototype, 'transact').mockClear()
      await root.pipeline(['MULTI', 'INCR my:a', ...lines.split('|'), 'INCR my:a', 'INCR their:a'])
      expect(String(await root.ask('EXEC'))).toMatch(reply)
      expect(commits).toHaveBeenCalledTimes(1)
      commits.mockRestore()
    }),
  )

  test.each([
    'AUTH ryan pw|ACL WHOAMI',
    'ACL DELUSER ryan',
    'ACL DELUSER ryan|AUTH ryan pw',
    'AUTH ryan pw|ACL SETUSER ryan off',
  ])('resp: a MULTI with %s does not commit: login and users stay', (lines) =>
    withRedisUsers(async ({ root, user }) => {
      await user('ryan', '~my:* +@all')
      await root.pipeline(['WATCH my:a', 'SET my:a 1', 'MULTI', ...lines.split('|'), 'INCR my:a'])
      expect(await root.ask('EXEC')).toBeNull()
      await root.expect(['ACL WHOAMI', 'default'], ['GET my:a', '1'], ['AUTH ryan pw', 'OK'])
    }),
  )
})

describe('resp permissions: keys that a request does not name plainly', () => {
  test('resp: a consumer group named STREAMS: the key after the real STREAMS is checked', () =>
    withRedisUsers(async ({ user }) => {
      const ryan = await user('ryan', '~my:* ~STREAMS* +@all')
      await ryan.expect(
        ['XREADGROUP GROUP STREAMS my:c STREAMS their:x >', NO_KEYS],
        ['XREADGROUP GROUP g STREAMS STREAMS their:x >', NO_KEYS],
      )
    }))

  test("resp: a grant of all keys: covers no file's keys, not even through SORT", () =>
    withRedisUsers(async ({ root, user }) => {
      const ryan = await user('ryan', '~* +@all')
      const key = Buffer.concat([FILE_KEY_PREFIX, Buffer.from('part')])
      expect(await root.ask(['SET', key, 'bytes'])).toBe('OK')
      expect(await ryan.ask(['GET', key])).toMatch(NO_KEYS)
      expect(await ryan.ask(['RPUSH', 'l', key])).toBe(1)
      await ryan.expect(['SORT l ALPHA GET *', NO_KEYS], ['KEYS *', ['l']], ['FLUSHALL', 'OK'])
    }))

  test('resp: scripts of two users, run together or by another node: each has its own login', async () => {
    const asked = jest.spyOn(Forwarder.prototype, 'runOnce')
    await withRedisUsers(
      async ({ cluster, root, user }) => {
        await root.expect(['MSET a:1 A b:1 B', 'OK'])
        for (const node of [0, 1, 2]) {
          const users = [await user('a', '~a:* ~hot* +@all', node)]
          users.push(await user('b', '~b:* ~hot* +@all', node))
          forwardAllAt(cluster, node)
          const scripts = ['a:1', 'b:1', 'a:1'].map((key) => ['EVAL', GET, '1', 'hot', key])
          for (const { client } of users) client.write(pipeline(...scripts))
          const answers = []
          for (const each of users) for (const _ of scripts) answers.push(await each.next())
          const no = expect.stringMatching(NO_KEYS)
          expect(answers).toEqual(['A', no, 'A', no, 'B', no])
          const [a] = users
          const keys = "return redis.call('keys', '*')"
          expect(await a!.ask(['EVAL', keys, '1', 'hot'])).toEqual(['a:1'])
          const may = "return {redis.acl_check_cmd('get','a:1'), redis.acl_check_cmd('get','b:1')}"
          expect(await a!.ask(['EVAL', may, '1', 'hot'])).toEqual([1, null])
          await a!.ask('MULTI')
          await a!.ask(['EVAL', GET, '1', 'hot', 'b:1'])
          expect(String(await a!.ask('EXEC'))).toMatch(/NOPERM/)
        }
      },
      { nodes: 3 },
    )
    const forwarded = asked.mock.calls.filter((_, i) => asked.mock.results[i]!.value !== undefined)
    asked.mockRestore()
    expect(forwarded.length).toBeGreaterThan(10)
  })

  test('resp: keyspace notifications: only of readable keys, and users cannot forge them', () =>
    withRedisUsers(
      async ({ root, user }) => {
        const rules = '~my:* allchannels +@all'
        const [ryan, all] = [await user('ryan', rules, 1), await user('ryan', rules, 1)]
        const plain = await user('plain', '~my:* +@all')
        await ryan.expect(
          ['SUBSCRIBE __keyspace@0__:their:a', NO_CHANNELS],
          ['PSUBSCRIBE __keyspace@0__:their:*', NO_CHANNELS],
          ['PUBLISH __keyspace@0__:my:a del', NO_CHANNELS],
          ['PUBLISH __keyevent@0__:del my:a', NO_CHANNELS],
          ['CONFIG SET notify-keyspace-events KEA', NO_COMMAND],
        )
        await root.ask('HELLO 3')
        await root.ask('SUBSCRIBE __keyspace@0__:their:b')
        await ryan.expect(['PUBSUB CHANNELS', []])
        await ryan.ask('SUBSCRIBE __keyevent@0__:set')
        await all.ask('PSUBSCRIBE *')
        await plain.ask('PSUBSCRIBE __keyspace@0__:*')
        await root.expect(['SET their:a 1', 'OK'], ['SET my:a 1', 'OK'])
        expect(await ryan.next()).toEqual(['message', '__keyevent@0__:set', 'my:a'])
        expect(await all.next()).toEqual(['pmessage', '*', '__keyspace@0__:my:a', 'set'])
        expect(await all.next()).toEqual(['pmessage', '*', '__keyevent@0__:set', 'my:a'])
        expect(await plain.next()).toContain('__keyspace@0__:my:a')
      },
      { nodes: 3 },
    ))

  test('resp: INFO, SLOWLOG, CLIENT LIST and PUBSUB: show a user only what it may know', () =>
    withRedisUsers(async ({ cluster, root, user }) => {
      const ryan = await user('ryan', '~my:* &my:* +@all')
      const { slow } = cluster.node(0).coordinator.shared
      for (const key of ['my:a', 'their:a']) slow.note('get', 'ONE', 'ok', 900, Buffer.from(key))
      const other = await user('other', 'allchannels +@all')
      await other.ask('SUBSCRIBE their:news')
      const info = await ryan.ask('INFO')
      expect(info).toMatch(/redis_version:.*maxmemory_policy:.*loading:0.*role:master/s)
      expect(info).not.toMatch(/keys|used_memory|connected_clients|total_/i)
      await ryan.expect(
        ['CLIENT LIST', /^[^\n]* user=ryan [^\n]*\n$/],
        ['PUBSUB CHANNELS', []],
        ['PSUBSCRIBE m*', NO_CHANNELS],
      )
      await root.expect(['ACL SETUSER ryan +@cassio-metrics +@cassio-users', 'OK'])
      await ryan.expect(['INFO', /used_memory/], ['CLIENT LIST', /user=default.*user=other/s])
      const log = (await ryan.ask('SLOWLOG GET')) as unknown[][]
      expect(log.map((entry) => entry[3])).toEqual([
        ['get', 'ONE', 'ok'],
        ['get', 'my:a', 'ONE', 'ok'],
      ])
    }))

  test('resp: audited keys: plain GETs and SETs and calls of scripts are recorded, for root too', () =>
    withRedisUsers(
      async ({ cluster, root, user }) => {
        const ryan = await user('ryan', '~* +@all')
        const noted = jest.spyOn(cluster.node(0).access.audit, 'note')
        await root.expect(['SET pay/1 5', 'OK'], ['SET other 5', 'OK'])
        await ryan.expect(['GET pay/1', '5'], ['GET other', '5'])
        await ryan.ask(['EVAL', "return redis.call('incr', 'pay/2')", '0'])
        await createKeyspaces(cluster, 'shop')
        await root.expect(['SELECT shop', 'OK'], ['SET pay/3 5', 'OK'], ['GET pay/3', '5'])
        await root.expect(['MSET other 5 pay/4 5', 'OK'], ['GET other', '5'])
        const lines = noted.mock.calls.flatMap(([{ user, event, what, key }]) =>
          key === undefined ? [] : `${user} ${event} ${what} ${key}`,
        )
        expect([...new Set(lines)]).toEqual([
          'default write SET pay/1',
          'ryan read GET pay/1',
          'ryan write INCR pay/2',
          'default write SET pay/3',
          'default read GET pay/3',
          'default write MSET pay/4',
        ])
      },
      { node: { auditLog: '/data/audit', auditPrefixes: ['pay/'] } },
    ))
})
