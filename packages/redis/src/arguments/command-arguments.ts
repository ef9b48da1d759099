import type { Reply } from '../protocol/reply'
import { Status } from '../protocol/reply'

/** One argument of a command in `COMMAND DOCS`. redis-cli uses it to show the command's syntax. */
export interface CommandArgument {
  readonly name: string
  readonly type:
    | 'key'
    | 'string'
    | 'integer'
    | 'pattern'
    | 'unix-time'
    | 'pure-token'
    | 'oneof'
    | 'block'
    | 'double'
  /** The word before the argument. A 'pure-token' consists of this word only. */
  readonly token?: string
  readonly flags?: readonly ('optional' | 'multiple')[]
  /** The parts of a 'oneof' or a 'block'. */
  readonly arguments?: readonly CommandArgument[]
}

export const KEY: CommandArgument = { name: 'key', type: 'key' }
export const VALUE: CommandArgument = { name: 'value', type: 'string' }

export function argument(
  name: string,
  type: CommandArgument['type'] = 'string',
  token?: string,
): CommandArgument {
  return token === undefined ? { name, type } : { name, type, token }
}

/** A word that has no value, such as `PERSIST`. */
export function word(token: string): CommandArgument {
  return { name: token.toLowerCase(), type: 'pure-token', token }
}

export function oneOf(name: string, ...args: readonly CommandArgument[]): CommandArgument {
  return { name, type: 'oneof', arguments: args }
}

export function block(name: string, ...args: readonly CommandArgument[]): CommandArgument {
  return { name, type: 'block', arguments: args }
}

export function optional(arg: CommandArgument): CommandArgument {
  return { ...arg, flags: ['optional', ...(arg.flags ?? [])] }
}

export function many(arg: CommandArgument): CommandArgument {
  return { ...arg, flags: [...(arg.flags ?? []), 'multiple'] }
}

export function argumentDocs(arg: CommandArgument): Reply {
  const { name, type, token, flags, arguments: parts } = arg
  const docs = new Map<string, Reply>([
    ['name', name],
    ['type', type],
  ])
  if (type === 'key') docs.set('key_spec_index', 0)
  if (token !== undefined) docs.set('token', token)
  if (flags !== undefined) docs.set('flags', new Set(flags.map((flag) => new Status(flag))))
  if (parts !== undefined) docs.set('arguments', parts.map(argumentDocs))
  return docs
}

/** Formats a command's arguments for people: `key [EX seconds | PERSIST]`. */
export function syntaxOf(args: readonly CommandArgument[]): string {
  return args.map(argumentText).join(' ')
}

function argumentText(arg: CommandArgument): string {
  const { token, flags = [] } = arg
  const text = [token, valueText(arg)].filter(Boolean).join(' ')
  const repeated = flags.includes('multiple') ? `${text} [${text} ...]` : text
  return flags.includes('optional') ? `[${repeated}]` : repeated
}

function valueText({ name, type, arguments: parts = [] }: CommandArgument): string {
  if (type === 'oneof') return parts.map(argumentText).join(' | ')
  if (type === 'block') return syntaxOf(parts)
  return type === 'pure-token' ? '' : name
}
