import type { Group, Stream } from '@cassiopeia/collections'
import {
  consumersByName,
  factsOf,
  formatId,
  ID_MAX,
  ID_MIN,
  lagOf,
  ReadLimit,
  type StreamFacts,
  streamIn,
  UNKNOWN,
} from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { refusal, wrongUse } from '@cassiopeia/protocol'
import { argument, block, optional, word } from '../../arguments/command-arguments'
import { parseIndex } from '../../arguments/data-arguments'
import { COUNT, entryReply, noGroupFor, wordOf } from '../../arguments/stream-arguments'
import type { CommandSpec } from '../../command'
import type { Reply } from '../../protocol/reply'
import { type KeySubcommand, keyFamily } from '../common/key-family'
import { readingStream } from './stream-operations'

/** How many entries, and how many pending entries, XINFO STREAM FULL shows by default. */
const SHOWN_DEFAULT = 10
/**
 * Redis stores this many entries in one node of its radix tree. There is no such tree here, but
 * tools expect statistics about it, so XINFO derives them from this number.
 */
const NODE_ENTRIES = 100
/** How many reply items one pending entry takes. FULL lists it under group and consumer. */
const PENDING_ITEMS = 7

const SUBCOMMANDS: Readonly<Record<string, KeySubcommand>> = {
  stream: {
    arity: -3,
    arguments: [optional(block('full-block', word('FULL'), COUNT))],
    summary:
      'Returns information about a stream; FULL: with its entries, groups and pending entries.',
    plan: (options) =>
      describing((stream) => {
        const shown = parseFull(options)
        return shown === undefined ? brief(stream) : full(stream, shown)
      }),
  },
  groups: {
    arity: 3,
    summary: 'Returns information about the groups of a stream.',
    plan: describingGroups,
  },
  consumers: {
    arity: 4,
    arguments: [argument('group')],
    summary: 'Returns information about the consumers of a group.',
    plan: ([name], { wallMs }, key) =>
      describing((stream) => {
        const group = stream.group(name!)
        if (group === undefined) throw noGroupFor(key, name!)
        return consumersInfo(group, wallMs)
      }),
  },
}

export const STREAM_INFO_COMMANDS: readonly CommandSpec[] = [
  keyFamily({
    name: 'xinfo',
    arity: -2,
    flags: ['readonly'],
    group: 'stream',
    since: '5.0.0',
    subcommands: SUBCOMMANDS,
    summary: 'Returns information about a stream, its groups and their consumers.',
  }),
]

export function describingGroups(): KeyOperation<Reply> {
  return describing((stream) => {
    const facts = factsOf(stream)
    return stream.groups().map((group) => groupInfo(facts, group))
  })
}

function describing(describe: (stream: Stream) => Reply): KeyOperation<Reply> {
  return readingStream((present) => {
    if (present === undefined) throw refusal('no such key')
    return describe(streamIn(present))
  })
}

/** @returns how many entries to show; infinity for COUNT 0; undefined without FULL. */
function parseFull(options: readonly Buffer[]): number | undefined {
  const [fullWord, countWord, count] = options
  if (options.length === 0) return undefined
  const isValid =
    wordOf(fullWord) === 'FULL' &&
    (options.length === 1 || (options.length === 3 && wordOf(countWord) === 'COUNT'))
  if (!isValid) throw wrongUse('XINFO', 'STREAM')
  const given = count === undefined ? SHOWN_DEFAULT : parseIndex(count)
  if (given === 0) return Number.POSITIVE_INFINITY
  return given < 0 ? SHOWN_DEFAULT : given
}

function heading(stream: Stream, facts: StreamFacts): [string, Reply][] {
  const treeKeys = Math.ceil(stream.length / NODE_ENTRIES)
  return [
    ['length', stream.length],
    ['radix-tree-keys', treeKeys],
    ['radix-tree-nodes', treeKeys + 1],
    ['last-generated-id', formatId(facts.lastId)],
    ['max-deleted-entry-id', formatId(facts.deletedId)],
    ['entries-added', facts.added],
    ['recorded-first-entry-id', formatId(facts.firstId)],
  ]
}

function brief(stream: Stream): Reply {
  const facts = factsOf(stream)
  const [first, last] = stream.entriesOf([stream.firstId, stream.topId])
  return new Map<string, Reply>([
    ...heading(stream, facts),
    ['groups', facts.groups],
    ['first-entry', first === undefined ? null : entryReply(first)],
    ['last-entry', last === undefined ? null : entryReply(last)],
  ])
}

function full(stream: Stream, shown: number): Reply {
  const facts = factsOf(stream)
  const groups = stream.groups()
  const limit = new ReadLimit('ask for a lower COUNT')
  for (const { consumerCount, pendingCount } of groups) {
    const listed = Math.min(pendingCount, shown * (consumerCount + 1))
    limit.take(0, consumerCount + PENDING_ITEMS * listed)
  }
  return new Map<string, Reply>([
    ...heading(stream, facts),
    ['entries', stream.range({ from: ID_MIN, to: ID_MAX, count: shown }, entryReply)],
    ['groups', groups.map((group) => fullGroup(facts, group, shown))],
  ])
}

function progress(facts: StreamFacts, group: Group): [string, Reply][] {
  const { lastId, entriesRead } = group
  return [
    ['last-delivered-id', formatId(lastId)],
    ['entries-read', entriesRead === UNKNOWN ? null : entriesRead],
    ['lag', lagOf(facts, group)],
  ]
}

function groupInfo(facts: StreamFacts, group: Group): Reply {
  return new Map<string, Reply>([
    ['name', group.name],
    ['consumers', group.consumerCount],
    ['pending', group.pendingCount],
    ...progress(facts, group),
  ])
}

function consumersInfo(group: Group, wallMs: number): Reply {
  return consumersByName(group).map(({ name, seenMs, pendingCount }) => {
    return new Map<string, Reply>([
      ['name', name],
      ['pending', pendingCount],
      ['idle', Math.max(0, Math.floor(wallMs) - seenMs)],
    ])
  })
}

function fullGroup(facts: StreamFacts, group: Group, shown: number): Reply {
  const pending = group.pendingIn({ from: ID_MIN, count: shown })
  const owners = group.ownersOf(pending)
  const all = pending.map(({ id, deliveredMs, times, owner }) => {
    return [formatId(id), owners.get(owner)!.name, deliveredMs, times]
  })
  const holders = consumersByName(group).map(({ name, number, seenMs, pendingCount }) => {
    const count = Math.min(shown, pendingCount)
    const own = count === 0 ? [] : group.pendingIn({ from: ID_MIN, count, owner: number })
    return new Map<string, Reply>([
      ['name', name],
      ['seen-time', seenMs],
      ['pel-count', pendingCount],
      ['pending', own.map(({ id, deliveredMs, times }) => [formatId(id), deliveredMs, times])],
    ])
  })
  return new Map<string, Reply>([
    ['name', group.name],
    ...progress(facts, group),
    ['pel-count', group.pendingCount],
    ['pending', all],
    ['consumers', holders],
  ])
}
