import { refusal, wrongCount } from '@cassiopeia/protocol'
import { argument, block, many, VALUE } from '../../arguments/command-arguments'
import { Glob } from '../../arguments/glob'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'
import { disconnectSubscribers } from '../../pubsub/missed-messages'
import type { RespSession } from '../../resp-session'
import { runSubcommand, type Subcommands } from '../../subcommands'

const FSYNC: Readonly<Record<string, string>> = {
  group: 'always',
  periodic: 'everysec',
  none: 'no',
}

const CONFIG: Subcommands = {
  get: {
    arity: -3,
    arguments: [many(argument('parameter', 'pattern'))],
    summary: 'Returns the settings whose names match one of the patterns.',
    run: (session, patterns) => {
      const globs = patterns.map((pattern) => new Glob(lowerCase(pattern)))
      const settings = Object.entries(settingsOf(session))
      return new Map<string, Reply>(
        settings.filter(([name]) => globs.some((glob) => glob.matches(Buffer.from(name)))),
      )
    },
  },
  set: {
    arity: -4,
    arguments: [many(block('parameter_value', argument('parameter'), VALUE))],
    summary:
      'Changes notify-keyspace-events on this node. Accepts tuning parameters of Redis, which have no effect.',
    run: (session, args) => {
      if (args.length % 2 !== 0) throw wrongCount('config|set')
      const wanted = new Map<string, string>()
      for (let i = 0; i < args.length; i += 2) {
        const name = lowerCase(args[i]!).toString('latin1')
        if (wanted.has(name)) throw refusal('CONFIG SET failed - duplicate parameter')
        wanted.set(name, args[i + 1]!.toString('latin1'))
      }
      const { settings, channels, keyspaceEvents, sessions } = session.gateway
      const wereAskedFor = settings.areEventsAskedFor
      settings.set(wanted, settingsOf(session))
      channels.checkWatched()
      if (wereAskedFor || !settings.areEventsAskedFor || !channels.hasBroadPatterns) return OK
      // Those who have subscribed to a pattern such as `*` get notifications from now on.
      return keyspaceEvents
        .begin([Buffer.from('*')])
        .catch(() => disconnectSubscribers(sessions, channels))
        .then(() => OK)
    },
  },
}

export const SERVER_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'config',
    arity: -2,
    flags: [],
    group: 'server',
    since: '2.0.0',
    subcommands: CONFIG,
    summary: "Reads and changes the node's settings, under their names in Redis.",
    run: runSubcommand('config', CONFIG),
  },
  {
    name: 'time',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    group: 'server',
    since: '2.6.0',
    summary: "Returns the node's time: seconds since 1970, and microseconds.",
    run: (session) => {
      const ms = Math.floor(session.gateway.node.wallMs())
      return [String(Math.floor(ms / 1000)), String((ms % 1000) * 1000)]
    },
  },
]

/** The settings that Redis tools ask for and that have a meaning here. */
function settingsOf(session: RespSession): Readonly<Record<string, string>> {
  const { node, settings } = session.gateway
  const options = node.settings
  return {
    ...settings.all,
    appendfsync: FSYNC[options.sync]!,
    appendonly: 'yes',
    databases: String(node.keyspace.all().at(-1)!.number + 1),
    maxclients: String(options.connectionsMax),
    maxmemory: '0',
    'maxmemory-policy': 'noeviction',
    'proto-max-bulk-len': String(options.valueBytesMax),
    save: '',
    timeout: '0',
  }
}

function lowerCase(text: Buffer): Buffer {
  return Buffer.from(text.toString('latin1').toLowerCase(), 'latin1')
}
