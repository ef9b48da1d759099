import type { StreamEntry, Trim, WantedId } from '@cassiopeia/collections'
import {
  after,
  before,
  compareIds,
  formatId,
  ID_MAX,
  ID_MIN,
  ID_PART_MAX,
  type StreamId,
} from '@cassiopeia/collections'
import { refusal, shown, syntaxError, withoutKeyspace } from '@cassiopeia/protocol'
import { type Reply, ReplyError } from '../protocol/reply'
import { argument, block, oneOf, optional, word } from './command-arguments'
import { parseIndex } from './data-arguments'

/** Arguments and answers that several stream commands use. Pure. */

export const ID = argument('id')
export const COUNT = optional(argument('count', 'integer', 'COUNT'))
export const TRIM = block(
  'trim',
  oneOf('strategy', word('MAXLEN'), word('MINID')),
  optional(oneOf('operator', word('='), word('~'))),
  argument('threshold'),
  optional(argument('count', 'integer', 'LIMIT')),
)

const TILDE = 0x7e
const EQUALS = 0x3d

/** Returns an argument in upper case, for comparing it with the names of options. */
export function wordOf(text: Buffer | undefined): string | undefined {
  return text?.toString('latin1').toUpperCase()
}

/**
 * @param defaultSequence The sequence number to use if the id gives only milliseconds.
 * @throws ReplyError if the text is not an id.
 */
export function parseIdArgument(text: Buffer, defaultSequence = 0n): StreamId {
  const id = parseId(text, defaultSequence)
  if (id !== undefined) return id
  throw refusal('Invalid stream ID specified as stream command argument')
}

/** @returns undefined if the text is not an id. */
export function parseId(text: Buffer, defaultSequence = 0n): StreamId | undefined {
  const [, ms, sequence] = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text.toString('latin1')) ?? []
  if (ms === undefined) return undefined
  const id = {
    ms: BigInt(ms),
    sequence: sequence === undefined ? defaultSequence : BigInt(sequence),
  }
  return id.ms <= ID_PART_MAX && id.sequence <= ID_PART_MAX ? id : undefined
}

/** Parses the start or the end of a range. `(` before the id excludes the id itself. */
export function parseBound(text: Buffer, isFirst: boolean): StreamId {
  const id = text.toString('latin1')
  if (id === '-') return ID_MIN
  if (id === '+') return ID_MAX
  const isExclusive = id.length > 1 && id.startsWith('(')
  const bound = parseIdArgument(isExclusive ? text.subarray(1) : text, isFirst ? 0n : ID_PART_MAX)
  if (!isExclusive) return bound
  if (compareIds(bound, isFirst ? ID_MAX : ID_MIN) === 0) {
    throw refusal(`invalid ${isFirst ? 'start' : 'end'} ID for the interval`)
  }
  return isFirst ? after(bound) : before(bound)
}

export function parseWantedId(text: Buffer): WantedId {
  const id = text.toString('latin1')
  if (id === '*') return {}
  const [, ms] = /^(\d+)-\*$/.exec(id) ?? []
  return ms === undefined ? parseIdArgument(text) : { ms: BigInt(ms) }
}

export function parseTrim(args: readonly Buffer[]): {
  readonly trim: Trim | undefined
  readonly rest: readonly Buffer[]
} {
  const strategy = wordOf(args[0])
  if (strategy !== 'MAXLEN' && strategy !== 'MINID') return { trim: undefined, rest: args }
  const operator = args[1]?.length === 1 ? args[1][0] : undefined
  const isRough = operator === TILDE
  const thresholdAt = isRough || operator === EQUALS ? 2 : 1
  const threshold = args[thresholdAt]
  const more = args.slice(thresholdAt + 1)
  if (threshold === undefined) throw syntaxError()
  const limit = wordOf(more[0]) === 'LIMIT' && more[1] ? parseIndex(more[1]) : undefined
  const rest = limit === undefined ? more : more.slice(2)
  if (limit !== undefined && limit < 0) throw refusal('The LIMIT argument must be >= 0.')
  if (limit !== undefined && !isRough) {
    throw refusal('syntax error, LIMIT cannot be used without the special ~ option')
  }
  const roughMost = isRough ? limit || Number.POSITIVE_INFINITY : undefined
  if (strategy === 'MINID') return { trim: { minId: parseIdArgument(threshold), roughMost }, rest }
  const maxLength = parseIndex(threshold)
  if (maxLength < 0) throw refusal('The MAXLEN argument must be >= 0.')
  return { trim: { maxLength, roughMost }, rest }
}

export function entryReply({ id, fields }: StreamEntry): Reply {
  return [formatId(id), fields]
}

/** @param rest The end of the error's text, after the names. */
export function noGroup(key: Buffer, group: Buffer, rest = ''): ReplyError {
  const names = [withoutKeyspace(key), group].map((name) => shown(name, name.length))
  return new ReplyError(`NOGROUP No such key '${names[0]}' or consumer group '${names[1]}'${rest}`)
}

/** Like `noGroup`, with the message of XGROUP and XINFO. */
export function noGroupFor(key: Buffer, group: Buffer): ReplyError {
  const names = [group, withoutKeyspace(key)].map((name) => shown(name, name.length))
  return new ReplyError(`NOGROUP No such consumer group '${names[0]}' for key name '${names[1]}'`)
}
