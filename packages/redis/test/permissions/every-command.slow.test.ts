import { deepTest } from '../../../../test/tiers'
import { REDIS_NEEDS } from '../../../kv/src/cluster/access/needs/redis'
import { COMMANDS } from '../../src/commands'
import { askInAllWays, fill, keyPositions, ON_KEYS, STORED, versionsOf, withKeys } from './examples'
import { NO_CHANNELS, NO_COMMAND, NO_KEYS, withRedisUsers } from './support'

const SCANS = ['scan 0 COUNT 1', 'scan 0 MATCH their:*', 'keys *', 'keys their:s', 'dbsize']
/** Requests for the commands that any user may run, where the name alone is not one. */
const OF_ANY_USER = [
  ...['echo a', 'select 0', 'config get *', 'script exists 0', 'script load return(1)'],
  ...['client setname a', 'client setinfo lib-name a', 'command getkeys get their:s'],
  ...['auth default wrong', 'acl genpass 0'],
]
/** Their answers change with time. Other tests look at them. */
const CHANGING = ['time', 'info', 'client|info', 'client|list']

const rowsWith = (...needs: readonly string[]) =>
  Object.keys(REDIS_NEEDS).filter((row) => needs.includes([REDIS_NEEDS[row]!].flat()[0]!))

function rowOf([name, word]: readonly string[]): string {
  return `${name}|${word}` in REDIS_NEEDS ? `${name}|${word}` : name!
}

describe('resp permissions: every command', () => {
  test('resp: the table of permissions: has a row for each command and subcommand, and no other', () => {
    const rows = [...COMMANDS].flatMap(([name, { spec }]) => [
      name,
      ...Object.keys(spec.subcommands ?? {}).map((word) => `${name}|${word}`),
    ])
    expect(Object.keys(REDIS_NEEDS).sort()).toEqual(rows.sort())
  })

  test('resp: the table of needs: commands with keys need keys, and each has an example', () => {
    const onKeys = rowsWith('read', 'write', 'update')
    const examples = [...ON_KEYS, ...[...SCANS, 'randomkey'].map((line) => line.split(' '))]
    expect([...new Set(examples.map(rowOf))].sort()).toEqual(onKeys.sort())
    const withKeySpecs = [...COMMANDS.values()]
      .filter(({ spec }) => (spec.keys ?? spec.keysIn) && spec.subcommands === undefined)
      .map(({ spec }) => spec.name)
    expect(onKeys).toEqual(expect.arrayContaining(withKeySpecs))
  })

  test("resp: another user's key in any position: refused, the same whether it exists or not", () =>
    withRedisUsers(async ({ root, user }) => {
      const ryan = await user('ryan', '~my:* &my:* +@all')
      await fill(root, 'my:')
      const onKeys = ON_KEYS.flatMap((words) =>
        keyPositions(words).map((foreign) =>
          withKeys(words, (at) => (at === foreign ? 'their:' : 'my:')),
        ),
      )
      const forAll = rowsWith('login', 'anyone').filter(
        (row) => ![...CHANGING, 'quit', 'reset', 'multi', 'acl|genpass'].includes(row),
      )
      const others = [...SCANS, ...OF_ANY_USER, ...forAll].map((line) => line.split(/[ |]/))
      const sweep = async () => {
        const answers: unknown[] = []
        for (const words of onKeys) {
          const found = await askInAllWays(ryan, words)
          const refused = expect.stringMatching(NO_KEYS)
          const aborted = expect.stringMatching(/^EXECABORT/)
          const expected = [refused, refused, refused, aborted]
          expect([words, ...found]).toEqual([words, ...expected])
          answers.push(found)
        }
        for (const words of others) answers.push(words, await ryan.ask(words))
        for (const line of SCANS) answers.push(await askInAllWays(ryan, line.split(' ')))
        return answers
      }
      await ryan.ask('CLIENT SETNAME a')
      const mine = await versionsOf(root, 'my:')
      const withoutKeys = await sweep()
      expect(await root.ask('KEYS their:*')).toEqual([])
      await fill(root, 'their:')
      const theirs = await versionsOf(root, 'their:')
      expect(await sweep()).toEqual(withoutKeys)
      expect([await versionsOf(root, 'my:'), await versionsOf(root, 'their:')]).toEqual([
        mine,
        theirs,
      ])
      for (let i = 0; i < 20; i += 1) expect(await ryan.ask('RANDOMKEY')).toMatch(/^my:/)
    }))

  test('resp: commands that need more than keys: refused for a user with keys only', () =>
    withRedisUsers(async ({ user }) => {
      const ryan = await user('ryan', '~my:* &my:* +@all')
      const rest = ['write-all', 'metrics', 'members', 'users', 'channel']
      const known = rowsWith('anyone', 'login', 'read', 'write', 'update', ...rest)
      expect(known.length).toBe(Object.keys(REDIS_NEEDS).length)
      for (const row of rowsWith(...rest)) {
        const [name, word] = row.split('|')
        const { spec } = COMMANDS.get(name!)!
        const count = Math.abs((word === undefined ? spec : spec.subcommands![word]!).arity)
        const words = [...row.split('|'), 'a', 'a', 'a'].slice(0, word === 'numsub' ? 3 : count)
        const refusal = REDIS_NEEDS[row] === 'channel' ? NO_CHANNELS : NO_COMMAND
        expect([row, await ryan.ask(words)]).toEqual([row, expect.stringMatching(refusal)])
      }
    }))

  deepTest(
    'resp: its own keys: a user runs all; a reader changes nothing; a writer sees no value',
    () =>
      withRedisUsers(async ({ root, user }) => {
        const reader = await user('reader', '%R~my:* +@all')
        const writer = await user('writer', '%W~my:* +@all')
        const owner = await user('owner', '~my:* +@all')
        const requests = ON_KEYS.map((words) => withKeys(words, () => 'my:'))
        await fill(root, 'my:')
        const before = await versionsOf(root, 'my:')
        for (const words of requests) await askInAllWays(reader, words)
        expect(await versionsOf(root, 'my:')).toEqual(before)
        for (const words of requests) {
          const answer = await writer.ask(words)
          expect([words, JSON.stringify(answer)]).toEqual([
            words,
            expect.not.stringContaining(STORED),
          ])
          if (!NO_KEYS.test(String(answer))) await fill(root, 'my:')
        }
        for (const words of requests) {
          const refusal = expect.not.stringMatching(/^NOPERM|syntax|wrong number/)
          expect([words, String(await owner.ask(words))]).toEqual([words, refusal])
        }
      }),
  )
})
