import type { KeyOperation } from '@cassiopeia/kv'
import { CassioError, KeyMap } from '@cassiopeia/protocol'
import { KEY, many } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { forEach, partlyDone } from '../../key-batch'
import { keyCommand, runOnKey, typeOf } from '../../key-command'
import { writeAtomically } from '../../multi-key-command'
import { Encoded, type Reply, Status } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { readEach } from '../common/reading-command'

const MANY_KEYS = { first: 1, last: -1, step: 1 }
const ENCODED_ONE = Buffer.from(':1\r\n')

export const KEY_COMMANDS: readonly CommandSpec[] = [
  deleteCommand('del', ['write'], '1.0.0', 'Deletes keys. Returns how many of them existed.'),
  deleteCommand('unlink', ['write', 'fast'], '4.0.0', 'The same as DEL.'),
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
    joinsBatches: true,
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
    joinsBatches: true,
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

function deleteCommand(name: string, flags: string[], since: string, summary: string): CommandSpec {
  const command: CommandSpec = {
    name,
    arity: -2,
    flags,
    keys: MANY_KEYS,
    group: 'generic',
    since,
    arguments: [many(KEY)],
    summary,
    plan: deletePlan,
    multiKey: countAtomically(deletePlan()),
    joinsBatches: true,
    run: (session, args) =>
      session.strength === 'less' || args.length === 1
        ? deleteEach(session, command, args)
        : writeAtomically(session, command, args).catch(withAdvice),
  }
  return command
}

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

/** Says what to do if a transaction cannot take the keys: it holds their values, and writes locks. */
function withAdvice(error: CassioError): never {
  const { code, message, applied } = error
  if (code !== 'CASSIO_DISK_FULL' && code !== 'CASSIO_VALUE_TOO_LARGE') throw error
  throw new CassioError(code, `${message}; delete one key with each command`, { applied })
}

async function deleteEach(session: RespSession, spec: CommandSpec, args: Buffer[]): Promise<Reply> {
  const keys = [...new KeyMap(args.map((key) => [key.toString('latin1'), key])).values()]
  let deleted = 0
  try {
    const found = await forEach(session, keys, async (key) => {
      session.keyspace.check()
      const hadValue = await deleteKey(session, spec, key)
      deleted += 1
      return hadValue
    })
    return count(found)
  } catch (error) {
    if (keys.length === 1) throw error
    throw partlyDone(error as Error, deleted, keys.length, 'deleted')
  }
}

/**
 * Deletes a key and returns whether it had a value. That is atomic, except at consistency levels
 * that must work without a majority of the key's home.
 */
async function deleteKey(session: RespSession, spec: CommandSpec, key: Buffer): Promise<boolean> {
  const { keyService } = session.gateway
  const { level } = session
  const strength = keyService.strengthOf(key, level)
  if (strength === 'majority') return deleteAtomically(session, spec, key)
  // This read also fails before any change, if too few replicas are up for the level.
  const hadValue = await exists(session, key)
  session.keyspace.check()
  if (strength === 'less') {
    // Write the tombstone even if no value was found: a replica that was not asked may have one.
    await keyService.write(key, null, level, undefined, session)
    return hadValue
  }
  const isDeleted = await deleteAtomically(session, spec, key)
  if (isDeleted || hadValue) await keyService.reach(key, level)
  return isDeleted
}

async function deleteAtomically(session: RespSession, spec: CommandSpec, key: Buffer) {
  const reply = await runOnKey(session, spec, [key], key, deletePlan(), { mayBeIdle: true })
  // If another node has run the command, its reply is encoded already.
  return reply instanceof Encoded ? reply.bytes.equals(ENCODED_ONE) : reply === 1
}

async function countMany(session: RespSession, keys: Buffer[]): Promise<Reply> {
  return (await readEach(session, keys, (found) => Number(found !== undefined))).reduce(
    (a, b) => a + b,
  )
}

async function exists(session: RespSession, key: Buffer): Promise<boolean> {
  return (await session.gateway.keyService.read(key, session.level)) !== undefined
}

function count(answers: readonly boolean[]): number {
  return answers.filter(Boolean).length
}
