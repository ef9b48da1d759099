import { createHash } from 'node:crypto'
import { withCluster } from '../../../kv/test/node/support'
import { expectAnswers, RespClient } from '../resp-client'
import { NO_COMMAND, NO_KEYS, withRedisUsers } from './support'

const HASH = createHash('sha256').update('second').digest('hex')

describe('resp: ACL', () => {
  test('resp: ACL SETUSER: rules apply in order, and ACL LIST shows rules that give the same user', () =>
    withRedisUsers(async ({ root }) => {
      const cases = [
        ['', 'off resetchannels -@all'],
        ['on allkeys allchannels allcommands', 'on ~* &* +@all'],
        [
          '~a* %R~b* %w~c* %RW~d* &e* +@READ',
          'off ~a* %R~b* %W~c* ~d* resetchannels &e* -@all +@read',
        ],
        ['~a\\*[* resetkeys', undefined],
        ['~a* resetkeys ~b\\** +@all -@write', 'off ~b\\** resetchannels -@all +@read +@pubsub'],
        ['+@all +@cassio-users -@dangerous +info', 'off resetchannels +@all -flushall -flushdb'],
        ['+@cassio-files +@cassio-members -config', 'off resetchannels -@all +@cassio-files'],
        [
          'certificate +@connection +ping +client|setname -debug',
          'off certificate resetchannels -@all',
        ],
        ['+@cassio-superuser -@admin', 'off resetchannels -@all'],
        ['on ~* &* +@all +@cassio-metrics reset', 'off resetchannels -@all'],
      ] as const
      const lineAfter = async (rules: string) => {
        await root.ask('ACL DELUSER u')
        await root.ask(`ACL SETUSER u ${rules}`.trim())
        return ((await root.ask('ACL LIST')) as string[])[1]?.slice('user u '.length)
      }
      for (const [rules, line] of cases) {
        expect([rules, await lineAfter(rules)]).toEqual([rules, line])
        if (line !== undefined) expect(await lineAfter(line)).toBe(line)
      }
    }))

  test('resp: ACL: a membership: is shown, outlasts resetkeys, and ends by reset', () =>
    withRedisUsers(async ({ root }) => {
      await root.ask('ACL SETUSER staff ~a* +@all +@cassio-users')
      await root.ask('ACL SETUSER u on +@all role:staff')
      await root.ask('ACL SETUSER u resetkeys')
      expect(await root.ask('ACL GETUSER u')).toContainEqual(['on', 'role:staff'])
      await root.expect(
        ['ACL DRYRUN u SET a 1', 'OK'],
        ['ACL SETUSER staff -@write', /cannot be a role of u/],
        ['ACL SETUSER u -@admin', /still have users by the role staff/],
        ['ACL SETUSER u reset +@all', 'OK'],
      )
      expect(await root.ask('ACL DRYRUN u SET a 1')).toMatch(/no permissions/)
    }))

  test('resp: ACL SETUSER: a rule that cannot be enforced: says what to write, and changes nothing', () =>
    withRedisUsers(({ root }) =>
      root.expect(
        ['ACL SETUSER u on ~a*b', /^ERR Error in ACL SETUSER modifier '~a\*b': .* is ~a\*$/],
        ['ACL SETUSER u %R~exact', /the nearest is %R~exact\*$/],
        ['ACL SETUSER u &a?', /the nearest is &a\*$/],
        ['ACL SETUSER u nopass', /write >PASSWORD/],
        ['ACL SETUSER u +get', /use \+@read/],
        ['ACL SETUSER u +@all -keys', /use \+@read/],
        ['ACL SETUSER u +@hash', /use \+@read/],
        ['ACL SETUSER u -@scripting', /every user has these commands/],
        ['ACL SETUSER u -ping', /every user has these commands/],
        ['ACL SETUSER u +@admin', /\+@cassio-users/],
        ['ACL SETUSER u +config|set', /write \+@cassio-members/],
        ['ACL SETUSER u (~a*)', /selectors/],
        ['ACL SETUSER u >', /a password has 1 to/],
        ['ACL SETUSER u constructor', /Syntax error$/],
        ['ACL SETUSER default off', /cannot be changed/],
        ['ACL USERS', ['default']],
      ),
    ))

  test('resp: ACL SETUSER: passwords are added and removed as text or hash, and never shown', () =>
    withRedisUsers(async ({ root, user }) => {
      const ryan = await user('ryan', `#${HASH}`)
      await ryan.expect(['AUTH ryan second', 'OK'])
      expect(await root.ask('ACL LIST')).toEqual([
        'user default on #hidden ~* &* +@all',
        'user ryan on #hidden #hidden resetchannels -@all',
      ])
      await root.expect(['ACL SETUSER ryan <second', 'OK'])
      await ryan.expect(['AUTH ryan second', /^WRONGPASS/], ['AUTH ryan pw', 'OK'])
      await root.expect([`ACL SETUSER ryan resetpass >second !${HASH}`, 'OK'])
      await ryan.expect(['AUTH ryan second', /^WRONGPASS/], ['AUTH ryan pw', /^WRONGPASS/])
    }))

  test('resp: categories: +@all gives no privilege, and -@dangerous forbids FLUSHALL', () =>
    withRedisUsers(async ({ root, user }) => {
      const ryan = await user('ryan', '~* +@all -@dangerous')
      await ryan.expect(['SET a 1', 'OK'], ['FLUSHALL', NO_COMMAND], ['FLUSHDB', NO_COMMAND])
      await root.expect(
        ['ACL DRYRUN ryan flushall', "This user has no permissions to run the 'flushall' command"],
        ['ACL SETUSER ryan +@all', 'OK'],
      )
      await ryan.expect(['FLUSHALL', 'OK'], ['ACL SETUSER ryan +@cassio-users', NO_COMMAND])
      await root.expect(['ACL SETUSER ryan -@write', 'OK'])
      await ryan.expect(['SET a 1', NO_KEYS], ['GET a', null])
      await root.expect(['ACL SETUSER ryan -@all', 'OK'])
      await ryan.expect(['GET a', NO_KEYS], ['KEYS *', /^NOPERM/], ['PING', 'PONG'])
      expect(await ryan.ask('ACL CAT cassio-members')).toEqual(['config|set', 'slowlog|reset'])
    }))

  test('resp: ACL LOG: counts refusals and failed logins, the newest first; DRYRUN adds none', () =>
    withRedisUsers(async ({ root, user }) => {
      const ryan = await user('ryan', '~my:* +@all')
      for (const line of ['GET a', 'GET a', 'PUBLISH c m', 'ACL LIST', 'AUTH ryan no']) {
        await ryan.ask(line)
      }
      await root.ask('ACL DRYRUN ryan get b')
      const entries = (await root.ask('ACL LOG')) as unknown[][]
      expect(entries.map((entry) => [1, 3, 7, 9].map((at) => entry[at]))).toEqual([
        [1, 'auth', 'AUTH', 'ryan'],
        [1, 'command', 'acl|list', 'ryan'],
        [1, 'channel', 'c', 'ryan'],
        [2, 'key', 'a', 'ryan'],
      ])
      await root.expect(['ACL LOG RESET', 'OK'], ['ACL LOG', []])
    }))

  test('resp: ACL without a secret: there is one user, and the error says how to get more', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      await expectAnswers(cluster, await RespClient.dial(cluster), [
        ['ACL WHOAMI', 'default'],
        ['ACL LIST', ['user default on nopass ~* &* +@all']],
        ['ACL SETUSER ryan on', expect.stringMatching(/no secret.*cassio secret > FILE/)],
        ['ACL DELUSER ryan', 0],
      ])
    })
  })
})
