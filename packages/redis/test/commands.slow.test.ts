import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { withCluster } from '../../kv/test/node/support'
import { COMMANDS } from '../src/commands'
import type { Answer } from './reply-parser'
import { errorText, expectAnswers, RespClient } from './resp-client'

const SYNTAX = 'ERR syntax error'
const NOT_INTEGER = 'ERR value is not an integer or out of range'

describe('resp commands', () => {
  test('resp: docs/reference/redis-commands.md: names every command, and no other', () => {
    const path = join(__dirname, '../../../docs/reference/redis-commands.md')
    const table = /## Commands\n([\s\S]*?)\n\n[A-Z]/.exec(readFileSync(path, 'utf8'))![1]!
    const cells = table.split('\n').map((row) => row.split('|')[1] ?? '')
    const names = cells.flatMap((cell) => [...cell.matchAll(/`([A-Z._]+)[^`]*`/g)])
    expect(names.map(([, name]) => name!.toLowerCase()).sort()).toEqual([...COMMANDS.keys()].sort())
  })

  test('resp: SET with all its options: as Redis answers', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['SET k a', 'OK'],
        ['TTL k', -1],
        ['set k b EX 100', 'OK'],
        ['TTL k', 100],
        ['SET k c KEEPTTL', 'OK'],
        ['TTL k', 100],
        ['SET k d GET', 'c'],
        ['TTL k', -1],
        ['SET k e get px 5000', 'd'],
        ['TTL k', 5],
        ['SET new f GET', null],
        ['SET new g KEEPTTL GET', 'f'],
        ['GETSET new h', 'g'],
        ['SET k v EXAT 1', 'OK'],
        ['GET k', null],
        ['SET k v EX 0', "ERR invalid expire time in 'set' command"],
        ['SET k v PX -5', "ERR invalid expire time in 'set' command"],
        ['SET k v EX 9223372036854775807', "ERR invalid expire time in 'set' command"],
        ['SET k v EX 9223372036854775808', NOT_INTEGER],
        ['SET k v EX 1.5', NOT_INTEGER],
        ['SET k v EX', SYNTAX],
        ['SET k v EX 1 PX 1', SYNTAX],
        ['SET k v EX 100 EX 5000', 'OK'],
        ['TTL k', 5000],
        ['SET k v PX x PX 0', "ERR invalid expire time in 'set' command"],
        ['DEL k', 1],
        ['SET k v EX 1 KEEPTTL', SYNTAX],
        ['SET k v NX XX', SYNTAX],
        ['SET k v PERSIST', SYNTAX],
        ['GET k', null],
      ])
      await expectAnswers(cluster, client, [
        ['SET k v XX', null],
        ['SET k v NX', 'OK'],
        ['SET k w NX', null],
        ['SET k w NX GET', 'v'],
        ['SET k w XX GET KEEPTTL', 'v'],
        ['SET k x IFEQ v', null],
        ['SET k x IFEQ w', 'OK'],
        ['SET k x IFEQ w XX', SYNTAX],
        ['GET k', 'x'],
      ])
    })
  })

  test('resp: times to live: set, read, changed and removed as in Redis', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['TTL k', -2],
        ['PTTL k', -2],
        ['EXPIRETIME k', -2],
        ['EXPIRE k 10', 0],
        ['PERSIST k', 0],
        ['SETEX k 100 v', 'OK'],
        ['TTL k', 100],
        ['EXPIRE k 200 NX', 0],
        ['EXPIRE k 50 GT', 0],
        ['EXPIRE k 200 GT', 1],
        ['EXPIRE k 300 LT', 0],
        ['EXPIRE k 150 LT XX', 1],
        ['TTL k', 150],
        ['PERSIST k', 1],
        ['PERSIST k', 0],
        ['EXPIRE k 5 GT', 0],
        ['EXPIRE k 5 XX', 0],
        ['EXPIRE k 5 LT', 1],
        ['PERSIST k', 1],
        ['EXPIRE k 5 NX', 1],
        ['GET k', 'v'],
        ['PEXPIREAT k 99999999999999', 1],
        ['PEXPIRETIME k', 99999999999999],
        ['EXPIREAT k 99999999999', 1],
        ['EXPIRETIME k', 99999999999],
        ['GETEX k', 'v'],
        ['EXPIRETIME k', 99999999999],
        ['GETEX k PERSIST', 'v'],
        ['TTL k', -1],
        ['GETEX k EX 7', 'v'],
        ['TTL k', 7],
        ['GETEX k EX 7 EX 100', 'v'],
        ['TTL k', 100],
        ['GETEX k EX 7 PX 7', SYNTAX],
        ['GETEX k EX 0', "ERR invalid expire time in 'getex' command"],
        ['GETEX none EX 0', null],
        ['GETEX none EX x', null],
        ['EXPIRE k -1', 1],
        ['GET k', null],
        // The least integer was refused.
        ['SET k v', 'OK'],
        ['PEXPIRE k -9223372036854775808', 1],
        ['GET k', null],
        ['PEXPIRE k -9223372036854775809', NOT_INTEGER],
        ['PSETEX k 30 v', 'OK'],
        ['SETEX k 0 v', "ERR invalid expire time in 'setex' command"],
        ['EXPIRE k x', NOT_INTEGER],
        ['EXPIRE k 9223372036854775807', "ERR invalid expire time in 'expire' command"],
        ['EXPIRE k 1 FOO', 'ERR Unsupported option FOO'],
        ['EXPIRE k 1 NX GT', 'ERR NX and XX, GT or LT options at the same time are not compatible'],
        ['EXPIRE k 1 GT LT', 'ERR GT and LT options at the same time are not compatible'],
      ])
      await cluster.advance(40)
      await expectAnswers(cluster, client, [['EXISTS k', 0]])
    })
  })

  test('resp: many keys at once: across partitions, a key named twice', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['MSET a 1 b 2 a 3', 'OK'],
        ['MGET a b c a', ['3', '2', null, '3']],
        ['EXISTS a a b c', 3],
        ['TOUCH a c', 1],
        ['DEL a a c', 1],
        ['UNLINK a b', 1],
        ['MGET a b', [null, null]],
        ['MSET a 1 b', "ERR wrong number of arguments for 'mset' command"],
        ['GETDEL a', null],
        ['SET a value', 'OK'],
        ['STRLEN a', 5],
        ['GETRANGE a 1 -2', 'alu'],
        ['GETRANGE a -3 100', 'lue'],
        ['GETRANGE a 3 1', ''],
        ['GETRANGE b 0 -1', ''],
        ['SUBSTR a 0 0', 'v'],
        ['GETRANGE a 0 x', NOT_INTEGER],
        ['MEMORY USAGE a', 32 + 'avalue'.length],
        ['MEMORY USAGE b', null],
        ['MEMORY USAGE a SAMPLES -1', SYNTAX],
        ['STRLEN b', 0],
        ['TYPE a', 'string'],
        ['TYPE b', 'none'],
        ['GETDEL a', 'value'],
        ['GET a', null],
      ])
      const names = Array.from({ length: 1_000 }, (_, i) => `key ${i}`)
      await cluster.run(client.ask('MSET', ...names.flatMap((name, i) => [name, i])))
      expect(await cluster.run(client.ask('MGET', ...names))).toEqual(names.map((_, i) => `${i}`))
      expect(await cluster.run(client.ask('DEL', ...names))).toBe(1_000)
      expect(await cluster.run(client.ask('DBSIZE'))).toBe(0)
    })
  })

  test('resp: the connection: names, versions, reset, one database', async () => {
    await withCluster({ nodes: 1, seed: 4 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['PING', 'PONG'],
        ['PING hello', 'hello'],
        ['PING a b', "ERR wrong number of arguments for 'ping' command"],
        ['ECHO hello', 'hello'],
        ['SELECT 1', 'ERR DB index is out of range'],
        ['SELECT 0', 'OK'],
        ['CLIENT GETNAME', null],
        ['CLIENT SETNAME me', 'OK'],
        ['CLIENT SETINFO LIB-NAME lib', 'OK'],
        ['CLIENT SETINFO colour red', "ERR Unrecognized option 'colour'"],
        ['CLIENT GETNAME', 'me'],
        ['CLIENT FOO', "ERR unknown subcommand 'FOO'. Try CLIENT HELP."],
        ['CLIENT __proto__', "ERR unknown subcommand '__proto__'. Try CLIENT HELP."],
        ['CLIENT SETNAME', "ERR wrong number of arguments for 'client|setname' command"],
        ['CASSIO.CONSISTENCY', 'QUORUM'],
        ['CASSIO.CONSISTENCY one', 'OK'],
        ['CASSIO.CONSISTENCY', 'ONE'],
        ['HELLO 4', 'NOPROTO unsupported protocol version'],
        ['HELLO 3 FOO', "ERR Syntax error in HELLO option 'FOO'"],
        [
          'AUTH secret',
          'ERR AUTH <password> called without any password configured for the ' +
            'default user. Are you sure your configuration is correct?',
        ],
        ['AUTH default anything', 'OK'],
      ])
      const info = (await cluster.run(client.ask('CLIENT', 'INFO'))) as string
      expect(info).toMatch(/^id=\d+ addr=\S+ laddr=\S+ name=me .* lib-name=lib lib-ver=\n$/)
      const hello = (await cluster.run(client.ask('HELLO', 3, 'SETNAME', 'you'))) as Map<
        string,
        Answer
      >
      expect(hello.get('proto')).toBe(3)
      await expectAnswers(cluster, client, [
        ['CLIENT GETNAME', 'you'],
        ['GET nothing', null],
        ['RESET', 'RESET'],
        ['CLIENT GETNAME', null],
        ['CASSIO.CONSISTENCY', 'QUORUM'],
        ['QUIT', 'OK'],
      ])
      await cluster.simulation.runUntil(() => client.closed)
    })
  })

  test('resp: missing commands: unknown, or not supported', async () => {
    await withCluster({ nodes: 1, seed: 5 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['foo a b', "ERR unknown command 'foo', with args beginning with: 'a' 'b' "],
        ['constructor', "ERR unknown command 'constructor', with args beginning with: "],
        ['geoadd a b', 'ERR CASSIO_INVALID GEOADD is not supported by Cassiopeia'],
        ['GET', "ERR wrong number of arguments for 'get' command"],
      ])
      const empty = errorText(await cluster.run(client.ask('SET', '', 'v')))
      expect(empty).toMatch(/^ERR CASSIO_INVALID the key has 0 bytes/)
      const long = errorText(await cluster.run(client.ask('GET', 'k'.repeat(65_536))))
      expect(long).toMatch(/^ERR CASSIO_KEY_TOO_LARGE the key has 65536 bytes/)
      const large = await cluster.run(client.ask('SET', 'k', Buffer.alloc(1024 * 1024 + 1)))
      expect(errorText(large)).toMatch(/^ERR CASSIO_VALUE_TOO_LARGE /)
      expect(await cluster.run(client.ask('SET', 'k', Buffer.alloc(1024 * 1024)))).toBe('OK')
    })
  })

  test('resp: the first commands of common tools: answered as they expect', async () => {
    await withCluster({ nodes: 3, seed: 6 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['CONFIG GET save', ['save', '']],
        ['CONFIG GET append* nothing', ['appendfsync', 'always', 'appendonly', 'yes']],
        [
          'COMMAND INFO get nothing',
          [['get', 2, ['readonly', 'fast'], 1, 1, 1, ['@string'], [], [], []], null],
        ],
      ])
      const count = await cluster.run(client.ask('COMMAND', 'COUNT'))
      expect(await cluster.run(client.ask('COMMAND'))).toHaveLength(count as number)
      const info = (await cluster.run(client.ask('INFO'))) as string
      expect(info).toMatch(/^redis_version:7\./m)
      expect(info).toMatch(/^loading:0\r$/m)
      expect(info).toMatch(/^arch_bits:64\r$/m)
      expect(info).toMatch(/^blocked_clients:0\r$/m)
      expect(info).toMatch(/^total_connections_received:1\r$/m)
      expect(info).toMatch(/^used_cpu_sys:\d+\.\d{6}\r$/m)
      expect(info).toMatch(/^members_alive:3\r$/m)
      expect(await cluster.run(client.ask('INFO', 'replication'))).toBe(
        '# Replication\r\nrole:master\r\nconnected_slaves:0\r\n',
      )
      const [seconds] = (await cluster.run(client.ask('TIME'))) as string[]
      expect(Number(seconds)).toBe(Math.floor(cluster.node(0).wallMs() / 1000))
    })
  })

  test('resp: INFO: the sections have the titles that monitoring tools look for', async () => {
    await withCluster({ nodes: 1, seed: 8 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const info = (await cluster.run(client.ask('INFO'))) as string
      expect(info.match(/(?<=^# )\w+/gm)!.join(' ')).toBe(
        'Server Clients Memory Persistence Stats Replication CPU Errorstats Cluster Cassiopeia ' +
          'Keyspace',
      )
      expect(await cluster.run(client.ask('INFO', 'keyspace'))).toBe('# Keyspace\r\n')
    })
  })

  test('resp: INFO: counts errors by their first word, and by our error code', async () => {
    await withCluster({ nodes: 1, seed: 8 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      for (const request of ['GET', 'FOO', 'AUTH x y', 'XGROUP a', 'HELLO 4']) {
        errorText(await cluster.run(client.ask(...request.split(' '))))
      }
      const info = (await cluster.run(
        client.ask('INFO', 'stats', 'errorstats', 'cassiopeia'),
      )) as string
      expect(info.match(/^(total_error|errors).*$/gm)).toEqual([
        'total_error_replies:5',
        'errorstat_ERR:count=3',
        'errorstat_WRONGPASS:count=1',
        'errorstat_NOPROTO:count=1',
        'errors_CASSIO_INVALID:4',
        'errors_CASSIO_UNAUTHORIZED:1',
      ])
    })
  })

  test("resp: CLIENT LIST: shows each client's age and last command", async () => {
    await withCluster({ nodes: 1, seed: 9 }, async (cluster) => {
      const [first, second] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      await cluster.run(first.ask('CLIENT', 'SETNAME', 'one'))
      await cluster.run(first.ask('SET', 'a', 1))
      await cluster.run(second.ask('PING'))
      await cluster.advance(7_000)
      const list = async (...filter: (string | number)[]) => {
        const lines = (await cluster.run(second.ask('CLIENT', 'LIST', ...filter))) as string
        const field = (line: string, name: string) => new RegExp(` ${name}=(\\S*)`).exec(line)?.[1]
        return lines
          .split('\n')
          .slice(0, -1)
          .map((line) => ['name', 'idle', 'cmd'].map((name) => field(line, name)))
      }
      const all = [
        ['one', '7', 'set'],
        ['', '0', 'client|list'],
      ]
      expect(await list()).toEqual(all)
      expect(await list('TYPE', 'normal')).toEqual(all)
      expect(await list('TYPE', 'pubsub')).toEqual([])
      const id = (await cluster.run(first.ask('CLIENT', 'ID'))) as number
      expect(await list('ID', id, 1_000)).toEqual([['one', '0', 'client|id']])
      first.destroy()
      await cluster.advance(100)
      expect(await list()).toHaveLength(1)
    })
  })

  test('resp: COMMAND DOCS: the arguments of every command, as redis-cli shows them', async () => {
    await withCluster({ nodes: 1, seed: 10 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('HELLO', 3))
      const docs = (await cluster.run(client.ask('COMMAND', 'DOCS'))) as Map<
        string,
        Map<string, Answer>
      >
      for (const [name, { spec }] of COMMANDS) {
        const takesNone = spec.arity === 1 || ['quit', 'exec'].includes(name)
        const isTold = docs.get(name)!.has('arguments') || docs.get(name)!.has('subcommands')
        expect([name, isTold]).toEqual([name, !takesNone])
      }
      expect(COMMANDS.get('getex')!.spec.arguments!.length).toBe(2)
      const help = (await cluster.run(client.ask('MEMORY', 'HELP'))) as string[]
      expect(help[1]).toBe('USAGE key [SAMPLES count]')
    })
  })

  test('resp: CASSIO.WHERE and CASSIO.EXPLAIN: replicas and their votes', async () => {
    await withCluster({ nodes: 4, seed: 7 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('HELLO', 3))
      await cluster.run(client.ask('SET', 'k', 'v'))
      const where = (await cluster.run(client.ask('CASSIO.WHERE', 'k'))) as Map<string, Answer>
      const explained = (await cluster.run(client.ask('CASSIO.EXPLAIN', 'k'))) as Map<
        string,
        Answer
      >
      const votes = explained.get('votes') as Map<string, Answer>[]
      expect(votes.map((vote) => vote.get('address')).sort()).toEqual(
        [...(where.get('replicas') as string[])].sort(),
      )
      expect([where.get('partition'), explained.get('outcome')]).toEqual([
        explained.get('partition'),
        'value',
      ])
    })
  })
})
