import { CassioError } from '@cassiopeia/protocol'
import { Watches } from '../../kv/src/replication/watch/watches'
import { KeyService } from '../../kv/src/services/keys/key-service'
import { passwordOf } from '../../kv/test/cluster/access/support'
import { createKeyspaces, editKeyspace } from '../../server/test/protocols/keyspace-support'
import { type Caller, withRedisUsers } from './permissions/support'

/** Clients do not wait for the answers of commands that cannot fail in Redis. Here they can. */

const ABORTED = expect.stringMatching(/^EXECABORT .* a WATCH that was refused/)
const TRANSACTION = ['MULTI', 'SET my:k lost', 'EXEC']
const unavailable = () => new CassioError('CASSIO_UNAVAILABLE', 'too few replicas')

afterEach(() => jest.restoreAllMocks())

async function execAfter(caller: Caller, ...requests: (string | string[])[]) {
  return (await caller.pipeline([...requests, ...TRANSACTION])).at(-1)
}

describe('resp: commands on which later ones rely', () => {
  test('resp: WATCH fails while its node is cut off: the next EXEC changes nothing', () =>
    withRedisUsers(
      async ({ cluster, root }) => {
        await root.expect(['SET my:k 1', 'OK'])
        for (const other of [1, 2]) cluster.simulation.cut('node-0', `node-${other}`)
        await root.expect(['WATCH my:k', /CASSIO_(TIMEOUT|UNAVAILABLE)/])
        cluster.heal()
        await cluster.advance(3_000)
        expect(await execAfter(root)).toEqual(ABORTED)
        await root.expect(['GET my:k', '1'])
        expect(await execAfter(root)).toEqual(['OK'])
      },
      { nodes: 3 },
    ))

  test('resp: WATCH fails in other ways: EXEC is refused until the client starts anew', () =>
    withRedisUsers(async ({ cluster, root, user }) => {
      const ann = await user('ann', '~my:* +@all')
      expect(await execAfter(ann, 'WATCH my:k their:k')).toEqual(ABORTED)
      expect(await execAfter(ann, ['WATCH', 'my:k', `my:${'k'.repeat(70_000)}`])).toEqual(ABORTED)
      jest.spyOn(KeyService.prototype, 'versionOf').mockRejectedValueOnce(unavailable())
      expect(await execAfter(ann, 'WATCH my:k', 'GET my:k', 'WATCH my:k')).toEqual(ABORTED)
      await createKeyspaces(cluster, 'shop')
      await root.expect(['SELECT shop', 'OK'])
      await editKeyspace(cluster, { action: 'drop', name: 'shop' })
      expect(await execAfter(root, 'WATCH my:k', 'SELECT 0')).toEqual(ABORTED)
      await root.expect(['GET my:k', null])

      expect(await execAfter(ann, 'WATCH their:k', 'UNWATCH')).toEqual(['OK'])
      expect(await execAfter(ann, 'WATCH their:k', 'MULTI', 'DISCARD')).toEqual(['OK'])
      // These fail in Redis too.
      expect(await execAfter(ann, 'WATCH')).toEqual(['OK'])
      expect((await ann.pipeline(['MULTI', 'WATCH my:k', 'PING', 'EXEC'])).at(-1)).toEqual(['PONG'])
    }))

  test.each([0, 1])('resp: SELECT fails, %d keyspaces: no key is served until the next', (count) =>
    withRedisUsers(async ({ cluster, root }) => {
      if (count > 0) await createKeyspaces(cluster, 'shop')
      await root.expect(['SET k 0', 'OK'])
      const refused = expect.stringMatching(/^ERR CASSIO_NO_KEYSPACE .* could not be selected/)
      const lines = ['SET k 1', 'MSET k 1', 'GET k', 'DEL k', 'FLUSHDB', 'DBSIZE', 'EVAL return 0']
      for (const name of ['2', '64', '-1', '9999999999', 'shpo']) {
        const [, ...answers] = await root.pipeline([`SELECT ${name}`, ...lines, 'PING'])
        expect(answers).toEqual([...lines.map(() => refused), 'PONG'])
        expect(await execAfter(root)).toMatch(/^EXECABORT/)
        await root.expect(['SELECT 0', 'OK'])
        const inMulti = await root.pipeline(['MULTI', `SELECT ${name}`, 'FLUSHDB', 'EXEC'])
        expect(inMulti.at(-1)).toMatch(/^EXECABORT/)
        const script = "redis.pcall('select', ARGV[1]) return redis.call('del', 'k')"
        expect(await root.ask(['EVAL', script, '0', name])).toMatch(/CASSIO_NO_KEYSPACE/)
        await root.expect(['GET k', '0'])
      }
    }),
  )

  test.each([
    ['AUTH', `AUTH ann ${passwordOf('ann')}`],
    ['HELLO', `HELLO 2 AUTH ann ${passwordOf('ann')}`],
  ])('resp: %s with the right password fails: the former user is gone too', (_, login) =>
    withRedisUsers(async ({ access, root, dial }) => {
      await access.add('ann', { do: 'limit', connections: 1 })
      await root.expect(['AUTH ann wrong', /^WRONGPASS/], ['ACL WHOAMI', 'default'])
      const other = await dial()
      await other.ask(login)
      const [refusal, ...answers] = await root.pipeline([login, 'FLUSHALL'])
      expect(refusal).toMatch(/CASSIO_OVERLOADED/)
      expect(answers).toEqual([expect.stringMatching(/^NOAUTH/)])
      await other.ask('RESET')
      expect((await root.pipeline([login, 'ACL WHOAMI'])).at(-1)).toBe('ann')
    }),
  )

  test('resp: SUBSCRIBE cannot follow the changes of keys: it subscribes to nothing', () =>
    withRedisUsers(async ({ cluster, root, user }) => {
      const listener = await user('ann', '~* &* +@all')
      const failOnce = () =>
        jest.spyOn(Watches.prototype, 'open').mockImplementationOnce(async () => {
          await cluster.simulation.sleep(100)
          throw unavailable()
        })
      failOnce()
      const refusal = listener.client.ask('SUBSCRIBE', 'news', '__keyspace@0__:k')
      await cluster.advance(50)
      await root.expect(['PUBLISH news early', 1])
      expect(String(await cluster.run(refusal))).toMatch(/CASSIO_UNAVAILABLE/)
      await listener.expect(['GET k', null], ['SUBSCRIBE news', ['subscribe', 'news', 1]])
      failOnce()
      await listener.expect(['SUBSCRIBE news __keyspace@0__:k', /CASSIO_UNAVAILABLE/])
      await root.expect(['PUBSUB CHANNELS', ['news']])
      await listener.expect(['SUBSCRIBE __keyspace@0__:k', ['subscribe', '__keyspace@0__:k', 2]])
      await root.expect(['SET k v', 'OK'])
      expect(await listener.next()).toEqual(['message', '__keyspace@0__:k', 'set'])
    }))
})
