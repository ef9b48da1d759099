import { readShebang, type Script, ScriptFailure } from '@cassiopeia/lua'
import { KEY_BYTES_MAX, refusal, sha1Of, withoutKeyspace } from '@cassiopeia/protocol'
import { argument, KEY, many, optional } from '../../arguments/command-arguments'
import { parseIndex } from '../../arguments/data-arguments'
import { type Caller, Command, type CommandSpec, type MultiKeyOperation } from '../../command'
import { forwarderFor } from '../../forwarding'
import { NodeRefusal, OK, ReplyError } from '../../protocol/reply'
import { runSubcommand, type Subcommands } from '../../subcommands'
import { checkAnswered, supplyScan, TransactionScans } from '../../transaction-scans'
import { prefixOf } from '../../whole-keys'
import { callsOn, type ScriptOptions } from './script-calls'

type Find = (name: string) => CommandSpec | undefined

const FLAGS = ['noscript', 'stale', 'skip_monitor', 'no_mandatory_keys', 'movablekeys'] as const
const SCRIPT = argument('script')
const SHA1 = argument('sha1')
const REST = [argument('numkeys', 'integer'), optional(many(KEY)), optional(many(argument('arg')))]

const SUBCOMMANDS: Subcommands = {
  load: {
    arity: 3,
    arguments: [SCRIPT],
    summary: 'Stores a script on this node. Returns the SHA-1 with which EVALSHA runs it.',
    run: ({ gateway }, [source]) => {
      const wrong = gateway.scriptRunner.check(source!)
      if (wrong !== undefined) throw wrong
      return gateway.scripts.add(source!, 'load')
    },
  },
  exists: {
    arity: -3,
    arguments: [many(SHA1)],
    summary: 'Returns which scripts this node has.',
    run: ({ gateway }, names) =>
      names.map((name) => Number(gateway.scripts.get(nameOf(name)) !== undefined)),
  },
  flush: {
    arity: -2,
    arguments: [optional(argument('mode'))],
    summary: 'Deletes all scripts of this node.',
    run: ({ gateway, executing }, modes) => {
      if (!isFlushMode(modes)) throw refusal('SCRIPT FLUSH only support SYNC|ASYNC option')
      // In MULTI this runs after the commit, when the later commands have already sent scripts.
      gateway.scripts.clear(executing?.scriptsSinceFlush)
      return OK
    },
  },
  kill: {
    arity: 2,
    summary:
      'Always fails: a node serves no requests while a script runs, so there is none to stop.',
    run: () => {
      throw new ReplyError('NOTBUSY No scripts in execution right now.')
    },
  },
}

/** @param find Finds the commands that scripts call. */
export function scriptCommands(find: Find): readonly CommandSpec[] {
  return [
    evaluating('eval', '2.6.0', find, fromSource),
    evaluating('eval_ro', '7.0.0', find, fromSource),
    evaluating('evalsha', '2.6.0', find, fromCache),
    evaluating('evalsha_ro', '7.0.0', find, fromCache),
    {
      name: 'script',
      arity: -2,
      flags: [],
      group: 'scripting',
      since: '2.6.0',
      subcommands: SUBCOMMANDS,
      summary: 'Manages the scripts that EVALSHA runs.',
      run: runSubcommand('script', SUBCOMMANDS),
      // In MULTI, load the script now: SCRIPT LOAD runs after the commit, too late for EVALSHA.
      whenQueued: ({ gateway, transaction }, [name, ...args]) => {
        const [source] = args
        if (nameOf(name!) === 'flush' && isFlushMode(args))
          transaction!.scriptsSinceFlush = new Set()
        const isLoad = nameOf(name!) === 'load' && source !== undefined && args.length === 1
        if (isLoad && gateway.scriptRunner.check(source) === undefined) {
          const sha1 = gateway.scripts.add(source, 'load')
          transaction!.scriptsSinceFlush?.add(sha1)
        }
        return undefined
      },
    },
  ]
}

function isFlushMode(modes: readonly Buffer[]): boolean {
  return modes.length <= 1 && /^(?:a?sync)?$/i.test(modes.join(''))
}

/** Finds a script by the first argument, which is its source or its SHA-1. */
type FindSource = (caller: Caller, given: Buffer) => Pick<Script, 'source' | 'sha1'>

const fromSource: FindSource = ({ gateway }, source) => ({
  source,
  sha1: gateway.scripts.add(source, 'eval'),
})

const fromCache: FindSource = ({ gateway }, name) => {
  const sha1 = nameOf(name)
  const source = gateway.scripts.get(sha1)
  return source === undefined ? noScript() : { source, sha1 }
}

function noScript(): never {
  throw new ReplyError('NOSCRIPT No matching script. Please use EVAL.')
}

function evaluating(name: string, since: string, find: Find, findSource: FindSource): CommandSpec {
  const isReadOnly = name.endsWith('_ro')
  const start = (session: Caller, words: readonly Buffer[]): MultiKeyOperation => {
    const given = words[0]!
    const seed = session.gateway.random.u32()
    const keyspace = session.gateway.node.keyspace.of(given)
    const { source, sha1 } = findSource(session, withoutKeyspace(given))
    const { keys, args } = parseWords(words)
    const script: Script = {
      source,
      sha1,
      keys: keys.map((key) => withoutKeyspace(key)),
      args,
      seed,
    }
    const isHarmless = isReadOnly || readShebang(script.source).isReadOnly
    const scans = new TransactionScans()
    return runIn(session, script, find, { isReadOnly: isHarmless, scans, seed, keyspace })
  }
  const command: CommandSpec = {
    name,
    arity: -3,
    flags: [...(isReadOnly ? ['readonly'] : []), ...FLAGS],
    isTransaction: true,
    group: 'scripting',
    since,
    arguments: [findSource === fromSource ? SCRIPT : SHA1, ...REST],
    summary:
      findSource === fromSource
        ? 'Runs a Lua script.'
        : 'Runs a Lua script that was sent to this node before, with EVAL or SCRIPT LOAD.',
    keysIn: declaredKeys,
    // A script can name more keys as it runs, so it must know its keyspace. The keyspace's prefix
    // is put before the first argument (the script or its SHA-1), where `start` finds it.
    withKeyspace: (keyspace, args) => {
      args[0] = keyspace.wholePrefix(args[0]!)
      return args
    },
    forwardedAs: (caller, [given, ...rest]) => {
      // The other node would not refuse the script's writes.
      if (!isReadOnly && caller.gateway.node.settings.readOnly) return undefined
      const plain = isReadOnly ? 'eval_ro' : 'eval'
      if (findSource === fromSource) return [Buffer.from(plain), given!, ...rest]
      // SCRIPT FLUSH may have removed the script since the command began.
      const source = caller.gateway.scripts.get(nameOf(withoutKeyspace(given!)))
      return source && [Buffer.from(plain), Buffer.concat([prefixOf(given!), source]), ...rest]
    },
    whenQueued: ({ transaction }, [first]) => {
      const known = transaction!.scriptsSinceFlush
      if (known === undefined) return undefined
      const given = withoutKeyspace(first!)
      if (findSource === fromSource) known.add(sha1Of(given))
      else if (!known.has(nameOf(given)))
        return new Command({ ...command, multiKey: noScript, run: noScript })
      return undefined
    },
    multiKey: start,
    run: (session, args) => {
      const operation = start(session, args)
      const pass = forwarderFor(session, command, args)
      const done = session.gateway.keyService.transact(operation, declaredKeys(args), {
        line: session,
        client: session,
        level: session.level,
        keyspaceId: session.keyspace.id,
        elsewhere: (deadlineMs, keys) => pass(deadlineMs, keys)?.catch(checkAnswered),
        supplyFor: (error) => supplyScan(session, error),
      })
      return done.then((reply) => {
        if (reply instanceof ReplyError) throw reply
        return reply
      })
    },
  }
  return command
}

function nameOf(sha1: Buffer): string {
  return sha1.toString('latin1').toLowerCase()
}

/**
 * Splits the arguments of EVAL, which begin with the script or its SHA-1, into KEYS and ARGV.
 * @throws ReplyError if the number of keys is wrong.
 */
function parseWords(words: readonly Buffer[]): Pick<Script, 'keys' | 'args'> {
  const count = parseIndex(words[1]!)
  if (count > words.length - 2) throw refusal("Number of keys can't be greater than number of args")
  if (count < 0) throw refusal("Number of keys can't be negative")
  return { keys: words.slice(2, 2 + count), args: words.slice(2 + count) }
}

/**
 * Returns those of KEYS that can exist. Libraries also pass other text there, such as an empty
 * prefix, so only the use of such a key fails.
 */
function declaredKeys(words: readonly Buffer[]): readonly Buffer[] {
  return parseWords(words).keys.filter(({ length }) => length > 0 && length <= KEY_BYTES_MAX)
}

/**
 * Returns a script as an operation. If the script fails, it throws and changes nothing. A script
 * that returns an error has not failed.
 */
function runIn(
  session: Caller,
  script: Script,
  find: Find,
  options: ScriptOptions,
): MultiKeyOperation {
  return (keys) => {
    const call = callsOn(keys, session, find, options)
    const reply = session.gateway.scriptRunner.run(script, call)
    if (reply instanceof ScriptFailure || reply instanceof NodeRefusal) throw reply
    return reply
  }
}
