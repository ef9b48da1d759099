import {
  type ClientKeyspace,
  isMet,
  type KeyNeed,
  type Need,
  REDIS_NEEDS,
  type RedisNeed,
} from '@cassiopeia/kv'
import type { Permissions } from '@cassiopeia/protocol'
import { Glob } from './arguments/glob'
import type { CommandSpec } from './command'
import { keysOf } from './multi-key-command'
import { isReservedChannel, mayMatch, maySubscribe } from './pubsub/channel-access'
import { findSubcommand } from './subcommands'

/**
 * Works out which permissions a Redis command needs, from its name and arguments. Stored data is
 * never consulted, so a refusal reveals nothing about a key. Pure.
 */

export type RequiredPermission =
  | { readonly of: 'command'; readonly need: Need }
  /** Permission to read and write all keys of the client's keyspace. */
  | { readonly of: 'keyspace' }
  | { readonly of: 'key'; readonly need: KeyNeed; readonly name: Buffer }
  | { readonly of: 'publish' | 'subscribe' | 'pattern'; readonly name: Buffer }

/** By command: detects options that make a write also read, to return or compare the value. */
const READING_OPTIONS: ReadonlyMap<string, (args: readonly Buffer[]) => boolean> = new Map([
  ['set', (args: readonly Buffer[]) => args.slice(2).some((arg) => isWord(arg, /^(get|ifeq)$/i))],
  ['zadd', (args: readonly Buffer[]) => optionsOfZadd(args).some((arg) => isWord(arg, /^incr$/i))],
])
const OPTION_BYTES_MAX = 4

/**
 * Returns the name of a request's row in the permission table `REDIS_NEEDS`.
 * @throws ReplyError for an unknown subcommand, or one with a wrong number of arguments.
 */
export function rowOf({ name, subcommands }: CommandSpec, args: readonly Buffer[]): string {
  if (subcommands === undefined || args.length === 0) return name
  if (findSubcommand(name, subcommands, args) === undefined) return name
  return `${name}|${args[0]!.toString('latin1').toLowerCase()}`
}

export function needOf(row: string): RedisNeed {
  return Object.hasOwn(REDIS_NEEDS, row) ? REDIS_NEEDS[row]! : 'root'
}

/** @throws ReplyError if the arguments are so wrong that the keys cannot be found. */
export function requiredPermissions(
  row: string,
  spec: CommandSpec,
  args: readonly Buffer[],
): RequiredPermission[] {
  const need = READING_OPTIONS.get(row)?.(args) ? 'update' : needOf(row)
  if (need === 'channel') return channelsOf(row, args)
  if (row === 'flushdb' || row === 'flushall') return [{ of: 'keyspace' }]
  const isOfKeys = need === 'read' || need === 'write' || need === 'update'
  if (typeof need === 'string' && !isOfKeys) return [{ of: 'command', need }]
  const [first, others] = typeof need === 'string' ? [need, need] : need
  // A subcommand has one key, which is its first argument.
  const keys = row === spec.name ? keysOf(spec, args) : [args[1]!]
  const demands = keys.map(
    (name, i): RequiredPermission => ({ of: 'key', need: i ? others : first, name }),
  )
  for (const name of spec.prefixesIn?.(args) ?? []) demands.push({ of: 'key', need: 'read', name })
  return demands
}

export function isAllowed(
  demand: RequiredPermission,
  permissions: Permissions,
  keyspace: ClientKeyspace,
): boolean {
  if (permissions.isRoot) return true
  switch (demand.of) {
    case 'command':
      return isMet(demand.need, permissions)
    case 'keyspace':
      return mayFlush(permissions, keyspace)
    case 'key':
      return permissions.mayUse(demand.need, demand.name)
    case 'publish': {
      const { name } = demand
      return !isReservedChannel(name) && permissions.publish.has(name, 0, name.length)
    }
    case 'subscribe':
      return maySubscribe(permissions, demand.name, keyspace)
    case 'pattern':
      return mayMatch(permissions, demand.name, new Glob(demand.name), keyspace)
  }
}

/** Whether the grants cover the whole keyspace. Only a grant without a key prefix does. */
export function mayFlush(permissions: Permissions, { prefix }: ClientKeyspace): boolean {
  return permissions.mayRead(prefix) && permissions.mayWrite(prefix)
}

function channelsOf(row: string, args: readonly Buffer[]): RequiredPermission[] {
  if (row === 'publish') return [{ of: 'publish', name: args[0]! }]
  const names = row.includes('|') ? args.slice(1) : args
  return names.map((name) => ({ of: row === 'psubscribe' ? 'pattern' : 'subscribe', name }))
}

/** The arguments between the key and the first score. */
function optionsOfZadd(args: readonly Buffer[]): readonly Buffer[] {
  const end = args.findIndex((arg, i) => i > 0 && !isWord(arg, /^(nx|xx|gt|lt|ch|incr)$/i))
  return args.slice(1, end < 0 ? args.length : end)
}

/** Whether an argument matches `words`. It is upper-cased as latin1, as the commands do. */
function isWord(arg: Buffer, words: RegExp): boolean {
  return arg.length <= OPTION_BYTES_MAX && words.test(arg.toString('latin1').toUpperCase())
}
