import { KeyMap } from '@cassiopeia/protocol'
import type { KeyOperation } from '../../../../services/keys/key-operation'
import { KEY, many } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { forEach, partlyDone } from '../../key-batch'
import { keyCommand, typeOf } from '../../key-command'
import { type Reply, Status } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'

const MANY_KEYS = { first: 1, last: -1, step: 1 }

export const KEY_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'del',
    arity: -2,
    flags: ['write'],
    keys: MANY_KEYS,
    group: 'generic',
    since: '1.0.0',
    arguments: [many(KEY)],
    summary: 'Deletes keys. Returns how many of them existed.',
    plan: deletePlan,
    multiKey: countAtomically(deletePlan()),
    run: deleteMany,
  },
  {
    name: 'unlink',
    arity: -2,
    flags: ['write', 'fast'],
    keys: MANY_KEYS,
    group: 'generic',
    since: '4.0.0',
    arguments: [many(KEY)],
    summary: 'The same as DEL.',
    plan: deletePlan,
    multiKey: countAtomically(deletePlan()),
    run: deleteMany,
  },
  {
    name: 'exists',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: MANY_KEYS,
    group: 'generic',
    since: '1.0.0',
    arguments: [many(KEY)],
    summary: 'Returns how many of the keys exist. A key that is given twice counts twice.',
    plan: existsPlan,
    multiKey: countAtomically(existsPlan()),
    run: countMany,
  },
  {
    name: 'touch',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: MANY_KEYS,
    group: 'generic',
    since: '3.2.1',
    arguments: [many(KEY)],
    summary: 'The same as EXISTS, because unused keys are never evicted.',
    plan: existsPlan,
    multiKey: countAtomically(existsPlan()),
    run: countMany,
  },
  keyCommand({
    name: 'type',
    arity: 2,
    flags: ['readonly', 'fast'],
    group: 'generic',
    since: '1.0.0',
    summary:
      'Returns the type of a value: string, hash, list, set, zset or stream; none without a value.',
    plan: () => (found) => ({ reply: new Status(found === undefined ? 'none' : typeOf(found)) }),
  }),
]

function deletePlan(): KeyOperation<number> {
  return (found) => (found === undefined ? { reply: 0 } : { next: null, reply: 1 })
}

function existsPlan(): KeyOperation<number> {
  return (found) => ({ reply: found === undefined ? 0 : 1 })
}

function countAtomically(operation: KeyOperation<number>): NonNullable<CommandSpec['multiKey']> {
  return (_session, args) => (keys) =>
    args.reduce((sum, key) => sum + keys.update(key, operation), 0)
}

async function deleteMany(session: RespSession, args: Buffer[]): Promise<Reply> {
  const { keyService } = session.gateway
  const keys = [...new KeyMap(args.map((key) => [key.toString('latin1'), key])).values()]
  let deleted = 0
  try {
    const found = await forEach(session, keys, async (key) => {
      const hadValue = await exists(session, key)
      // Write the tombstone even if no value was found: a replica that was not asked may have one.
      session.keyspace.check()
      await keyService.write(key, null, session.level, undefined, session)
      deleted += 1
      return hadValue
    })
    return count(found)
  } catch (error) {
    if (keys.length === 1) throw error
    throw partlyDone(error as Error, deleted, keys.length, 'deleted')
  }
}

async function countMany(session: RespSession, keys: Buffer[]): Promise<Reply> {
  return count(await forEach(session, keys, (key) => exists(session, key)))
}

async function exists(session: RespSession, key: Buffer): Promise<boolean> {
  return (await session.gateway.keyService.read(key, session.level)) !== undefined
}

function count(answers: readonly boolean[]): number {
  return answers.filter(Boolean).length
}
