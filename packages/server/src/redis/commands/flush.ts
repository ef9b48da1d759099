import { deleteKeys } from '../../coordinator/delete-keys'
import type { CommandSpec } from '../command'
import { oneOf, optional, word } from '../command-arguments'
import { syntaxError } from '../protocol/refusals'
import { OK, type Reply } from '../protocol/reply'
import type { RespSession } from '../resp-session'

const MODE = optional(oneOf('mode', word('ASYNC'), word('SYNC')))

export const FLUSH_COMMANDS: readonly CommandSpec[] = ['flushdb', 'flushall'].map((name) => ({
  name,
  arity: -1,
  flags: ['write'],
  alone: true,
  group: 'server',
  since: '1.0.0',
  arguments: [MODE],
  summary:
    'Deletes all keys of the cluster, one by one. Returns OK when all are deleted, even with ASYNC.',
  run: flush,
}))

async function flush(session: RespSession, args: Buffer[]): Promise<Reply> {
  const isKnown = args.every((arg) => /^(a?sync)$/i.test(arg.toString('latin1')))
  if (args.length > 1 || !isKnown) throw syntaxError()
  const { node } = session.gateway
  await deleteKeys(node, {
    level: session.level,
    timeoutMs: node.settings.respTimeoutMs,
    isWanted: () => !session.closed,
  })
  return OK
}
