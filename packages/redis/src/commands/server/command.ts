import { ownRefusal, refusal, syntaxError } from '@cassiopeia/protocol'
import { argument, argumentDocs, many, oneOf, optional } from '../../arguments/command-arguments'
import { Glob } from '../../arguments/glob'
import type { CommandSpec } from '../../command'
import { keysOf as keysAmong } from '../../multi-key-command'
import { type Reply, Status } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { runSubcommand, type Subcommand, type Subcommands } from '../../subcommands'

/** The maximum number of names in a request. A description can be 1,000 times a name's size. */
const NAMES_MAX = 1_024
const NAMES = [optional(many(argument('command-name')))]

/** Defines the command COMMAND, which describes all commands, including itself. */
export function commandCommand(others: readonly CommandSpec[]): CommandSpec {
  const named = (name: Buffer) => all.get(name.toString('latin1').toLowerCase())
  const chosen = (names: readonly Buffer[]) => {
    if (names.length > NAMES_MAX) throw ownRefusal(`name at most ${NAMES_MAX} commands, or none`)
    return names.length === 0 ? [...all.values()] : names.map(named)
  }
  const subcommands: Subcommands = {
    count: { arity: 2, summary: 'Returns the number of commands.', run: () => all.size },
    docs: {
      arity: -2,
      arguments: NAMES,
      summary: 'Returns descriptions of commands and their arguments.',
      run: (_session, names) =>
        new Map(chosen(names).flatMap((each) => (each ? [[each.name, docsOf(each)]] : []))),
    },
    getkeys: {
      arity: -4,
      arguments: [argument('command'), optional(many(argument('arg')))],
      summary: 'Returns the keys in a complete command.',
      run: (_session, request) => keysOf(named(request[0]!), request),
    },
    info: {
      arity: -2,
      arguments: NAMES,
      summary: 'Returns the arity, the flags and the key positions of commands.',
      run: (_session, names) => chosen(names).map((each) => each && infoOf(each)),
    },
    list: {
      arity: -2,
      arguments: [
        optional({
          ...oneOf('filterby', argument('pattern', 'pattern', 'PATTERN')),
          token: 'FILTERBY',
        }),
      ],
      summary: 'Returns the names of commands.',
      run: (_session, filter) => filtered([...all.keys()], filter),
    },
  }
  const describe = runSubcommand('command', subcommands)
  const spec: CommandSpec = {
    name: 'command',
    arity: -1,
    flags: ['loading', 'stale'],
    group: 'server',
    since: '2.8.13',
    subcommands,
    summary: 'Returns information about all commands.',
    run: (session: RespSession, args) =>
      args.length === 0 ? [...all.values()].map(infoOf) : describe(session, args),
  }
  const all = new Map([...others, spec].map((each) => [each.name, each]))
  return spec
}

/** @throws ReplyError if the request has no keys. */
function keysOf(spec: CommandSpec | undefined, request: readonly Buffer[]): Reply {
  if (spec === undefined) throw refusal('Invalid command specified')
  const { keys, keysIn, arity } = spec
  if (keys === undefined && keysIn === undefined) {
    throw refusal('The command has no key arguments')
  }
  const { length } = request
  if (arity >= 0 ? length !== arity : length < -arity) {
    throw refusal('Invalid number of arguments specified for command')
  }
  return keysAmong(spec, request.slice(1))
}

function filtered(names: readonly string[], filter: readonly Buffer[]): Reply {
  if (filter.length === 0) return names
  const [by, kind, value] = filter.map((each) => each.toString('latin1').toLowerCase())
  if (filter.length !== 3 || by !== 'filterby') throw syntaxError()
  // There are no modules. The filter ACLCAT is not implemented; ACL CAT does the same job.
  if (kind === 'module' || kind === 'aclcat') return []
  if (kind !== 'pattern') throw syntaxError()
  const glob = new Glob(Buffer.from(value!, 'latin1'))
  return names.filter((name) => glob.matches(Buffer.from(name)))
}

function infoOf(spec: CommandSpec): Reply {
  const { name, arity, group, subcommands = {} } = spec
  const family = Object.entries(subcommands).map(([word, each]) =>
    infoOf({ ...spec, ...each, name: `${name}|${word}`, subcommands: {} }),
  )
  // Like Redis, show keys and flags only for the subcommands, not for their parent command.
  const isFamilyOnKeys = family.length > 0 && spec.keys !== undefined
  const { first, last, step } = (!isFamilyOnKeys && spec.keys) || { first: 0, last: 0, step: 0 }
  const marks = new Set((isFamilyOnKeys ? [] : spec.flags).map((flag) => new Status(flag)))
  const categories = new Set([new Status(`@${group}`)])
  return [name, arity, marks, first, last, step, categories, new Set(), new Set(), family]
}

function docsOf(spec: CommandSpec): Reply {
  const { name, summary, group, since, subcommands } = spec
  const docs = new Map<string, Reply>([
    ['summary', summary],
    ['since', since],
    ['group', group],
  ])
  if (spec.arguments !== undefined) docs.set('arguments', spec.arguments.map(argumentDocs))
  if (subcommands !== undefined) {
    const entries = Object.entries(subcommands).map(([word, each]: [string, Subcommand]) => {
      const full = `${name}|${word}`
      return [full, docsOf({ ...each, name: full, flags: [], group, since })] as const
    })
    docs.set('subcommands', new Map(entries))
  }
  return docs
}
