import {
  compareIds,
  formatId,
  ID_MIN,
  type StreamId,
  smallStream as stream,
  streamIn,
} from '@cassiopeia/collections'
import { parseInteger, refusal, syntaxError, wrongCount } from '@cassiopeia/protocol'
import {
  argument,
  block,
  many,
  oneOf,
  optional,
  VALUE,
  word,
} from '../../arguments/command-arguments'
import { parseIndex } from '../../arguments/data-arguments'
import {
  COUNT,
  entryReply,
  ID,
  parseBound,
  parseIdArgument,
  parseTrim,
  parseWantedId,
  TRIM,
  wordOf,
} from '../../arguments/stream-arguments'
import type { CommandSpec, KeyPlan } from '../../command'
import { NO_ARRAY, OK, same } from '../../protocol/reply'
import { changingStream, readingStream, recordingTime, streamCommand } from './stream-operations'

export const STREAM_COMMANDS: readonly CommandSpec[] = [
  command(
    'xadd',
    -5,
    ['write', 'denyoom', 'fast'],
    [
      optional(word('NOMKSTREAM')),
      optional(TRIM),
      oneOf('id-selector', word('*'), ID),
      many(block('data', argument('field'), VALUE)),
    ],
    'Adds an entry. Returns its id.',
    (args, { clock }) => {
      const mustExist = wordOf(args[0]) === 'NOMKSTREAM'
      const given = mustExist ? args.slice(1) : args
      const { trim, rest } = parseTrim(given)
      const [idText, ...fields] = rest
      if (idText === undefined) throw wrongCount('xadd')
      const wanted = parseWantedId(idText)
      if (fields.length === 0 || fields.length % 2 !== 0) throw wrongCount('xadd')
      if (wanted.ms === 0n && wanted.sequence === 0n) {
        throw refusal('The ID specified in XADD must be greater than 0-0')
      }
      const add = changingStream(
        (present) => stream.xadd(present, wanted, fields, clock.wallMs(), trim),
        formatId,
      )
      const timed = wanted.ms === undefined ? recordingTime(add) : add
      return (found) => (mustExist && found === undefined ? { reply: null } : timed(found))
    },
  ),
  command('xlen', 2, ['readonly', 'fast'], [], 'Returns the number of entries.', () =>
    readingStream(stream.xlen),
  ),
  ranging('xrange', false, 'Returns the entries between two ids.'),
  ranging('xrevrange', true, 'Returns the entries between two ids, the newest first.'),
  command('xdel', -3, ['write', 'fast'], [many(ID)], 'Deletes entries.', (args) => {
    const remove = changingStream((present) => {
      const ids = args.map((text) => parseIdArgument(text))
      return stream.xdel(present, ids)
    }, same)
    return (found) => (found === undefined ? { reply: 0 } : remove(found))
  }),
  command('xtrim', -4, ['write'], [TRIM], 'Deletes the oldest entries.', (args) => {
    const { trim, rest } = parseTrim(args)
    if (trim === undefined || rest.length > 0) throw syntaxError()
    return changingStream((present) => stream.xtrim(present, trim), same)
  }),
  command(
    'xsetid',
    -3,
    ['write', 'denyoom', 'fast'],
    [
      ID,
      optional(argument('entries-added', 'integer', 'ENTRIESADDED')),
      optional(argument('max-deleted-id', 'string', 'MAXDELETEDID')),
    ],
    'Sets the last id of a stream. New entries get higher ones.',
    ([idText, ...options]) => {
      const id = parseIdArgument(idText!)
      const counters = parseCounters(id, options)
      return changingStream(
        (present) => {
          if (present === undefined) throw refusal('no such key')
          return stream.xsetid(present, id, counters)
        },
        () => OK,
      )
    },
  ),
]

function command(
  name: string,
  arity: number,
  flags: readonly string[],
  args: NonNullable<CommandSpec['arguments']>,
  summary: string,
  plan: KeyPlan,
): CommandSpec {
  return streamCommand({ name, arity, since: '5.0.0', flags, arguments: args, summary, plan })
}

function ranging(name: string, reverse: boolean, summary: string): CommandSpec {
  const args = [argument('start'), argument('end'), COUNT]
  return command(name, -4, ['readonly'], args, summary, ([first, last, ...options]) => {
    const [low, high] = reverse ? [last!, first!] : [first!, last!]
    const [from, to] = [parseBound(low, true), parseBound(high, false)]
    const count = parseCount(options)
    return readingStream((present) => {
      if (present !== undefined && count !== undefined && count <= 0) return NO_ARRAY
      const range = { from, to, count: count ?? Number.POSITIVE_INFINITY, isReverse: reverse }
      return streamIn(present).range(range, entryReply)
    })
  })
}

function parseCounters(id: StreamId, options: readonly Buffer[]): stream.Counters {
  let added: bigint | undefined
  let deletedId: StreamId | undefined
  for (let i = 0; i < options.length; i += 2) {
    const option = wordOf(options[i])
    const value = options[i + 1]
    if (value === undefined) throw syntaxError()
    if (option === 'ENTRIESADDED') {
      added = parseInteger(value)
      if (added < 0n) throw refusal('entries_added must be positive')
    } else if (option === 'MAXDELETEDID') {
      deletedId = parseIdArgument(value)
      if (compareIds(id, deletedId) >= 0) continue
      throw refusal('The ID specified in XSETID is smaller than the provided max_deleted_entry_id')
    } else throw syntaxError()
  }
  return {
    added,
    deletedId: deletedId && compareIds(deletedId, ID_MIN) > 0 ? deletedId : undefined,
  }
}

/** As in Redis, COUNT may be given several times, and the last one counts. */
function parseCount(options: readonly Buffer[]): number | undefined {
  let count: number | undefined
  for (let i = 0; i < options.length; i += 2) {
    if (wordOf(options[i]) !== 'COUNT' || i + 1 === options.length) throw syntaxError()
    count = parseIndex(options[i + 1]!)
  }
  return count
}
