import { parseInteger, refusal, withoutKeyspace } from '@cassiopeia/protocol'
import { argument, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { runSubcommand, type Subcommands } from '../../subcommands'

/** How many entries SLOWLOG GET returns by default, as in Redis. */
const SHOWN = 10n

const SUBCOMMANDS: Subcommands = {
  get: {
    arity: -2,
    arguments: [optional(argument('count', 'integer'))],
    summary: "Returns the latest slow requests of this node's clients; -1: all that are kept.",
    run: get,
  },
  len: {
    arity: 2,
    summary: 'Returns how many slow requests are kept.',
    run: (session) => slowOf(session).list.length,
  },
  reset: {
    arity: 2,
    summary: 'Deletes all of them.',
    run: (session) => {
      slowOf(session).forget()
      return OK
    },
  },
}

export const SLOW_LOG_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'slowlog',
    arity: -2,
    flags: [],
    group: 'server',
    since: '2.2.12',
    subcommands: SUBCOMMANDS,
    summary: 'Returns the requests that took long.',
    run: runSubcommand('slowlog', SUBCOMMANDS),
  },
]

function slowOf({ gateway }: RespSession) {
  return gateway.node.slowRequests
}

function get(session: RespSession, [count]: Buffer[]): Reply {
  const wanted = count === undefined ? SHOWN : parseInteger(count)
  if (wanted < -1n) throw refusal('count should be greater than or equal to -1')
  const { list } = slowOf(session)
  const { permissions } = session.login
  return list
    .slice(0, wanted < 0n ? list.length : Number(wanted))
    .map(({ id, atMs, tookMs, verb, level, outcome, key }) => [
      id,
      Math.floor(atMs / 1000),
      Math.round(tookMs * 1000),
      [
        verb,
        ...(key !== undefined && permissions.mayRead(key) ? [withoutKeyspace(key)] : []),
        level,
        outcome,
      ],
      // The client's address and name are not recorded.
      '',
      '',
    ])
}
