import {
  type Collection,
  largeHash,
  PAGE_ELEMENTS_MAX,
  pause,
  readSortSource,
  runSteps,
  type SortSource,
  type Steps,
  StringsReply,
  smallHash,
  sorted,
  sortSourceOf,
  storedList,
} from '@cassiopeia/collections'
import type { AtomicKeys, FoundValue, Login } from '@cassiopeia/kv'
import {
  DataType,
  HEADER_KIND,
  isKeyspaceKey,
  KEY_BYTES_MAX,
  ownRefusal,
  syntaxError,
} from '@cassiopeia/protocol'
import {
  argument,
  block,
  KEY,
  many,
  oneOf,
  optional,
  word,
} from '../../arguments/command-arguments'
import { parseIndex, parseScore } from '../../arguments/data-arguments'
import { checkKey } from '../../check-command'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { dataOf, dataValue, largeOf, textOf, typeOf } from '../../key-command'
import { FIRST_KEY, multiKeyCommand } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'
import { prefixOf } from '../../whole-keys'
import { readAndRun } from '../common/reading-command'

interface SortRequest {
  readonly key: Buffer
  readonly isDescending: boolean
  readonly isText: boolean
  readonly limit: { readonly offset: number; readonly count: number }
  readonly by: Buffer | undefined
  readonly gets: readonly Buffer[]
  readonly destination: Buffer | undefined
}

type Finder = Pick<AtomicKeys, 'find'>

/** The maximum number of results of a SORT with several GETs: about the longest list's length. */
const RESULTS_MAX = 1_000_000
const STAR = '*'.charCodeAt(0)
const NOTHING = Buffer.alloc(0)
const NOT_NUMBERS = "One or more scores can't be converted into double"
const OPTIONS = [
  optional(argument('by-pattern', 'pattern', 'BY')),
  optional(block('limit', argument('offset', 'integer', 'LIMIT'), argument('count', 'integer'))),
  optional(many(argument('get-pattern', 'pattern', 'GET'))),
  optional(oneOf('order', word('ASC'), word('DESC'))),
  optional(word('ALPHA')),
]

export const SORT_COMMANDS: readonly CommandSpec[] = [
  sorting(
    'sort',
    '1.0.0',
    ['write', 'denyoom'],
    [...OPTIONS, optional({ name: 'destination', type: 'key', token: 'STORE' })],
  ),
  sorting('sort_ro', '7.0.0', ['readonly'], OPTIONS),
]

function sorting(
  name: string,
  since: string,
  flags: readonly string[],
  options: NonNullable<CommandSpec['arguments']>,
): CommandSpec {
  const read = (args: readonly Buffer[]) => parseRequest(args, name === 'sort')
  const keysIn = (args: readonly Buffer[]) => {
    const { key, destination } = read(args)
    return destination === undefined ? [key] : [key, destination]
  }
  const command = multiKeyCommand({
    name,
    arity: -2,
    flags: [...flags, 'movablekeys'],
    keys: FIRST_KEY,
    keysIn,
    prefixesIn: (args) => prefixesOf(read(args)),
    alone: true,
    group: 'generic',
    since,
    arguments: [KEY, ...options],
    summary:
      'Sorts the elements of a list, set or sorted set. Returns them, or values that they refer to.',
    multiKey: ({ login }, args) => sort(read(args), login),
  })
  return {
    ...command,
    run: (session, args) => {
      const request = read(args)
      if (request.destination !== undefined) return command.run(session, args)
      return readAndRun(session, sort(request, session.login), [request.key])
    },
  }
}

function parseRequest([key, ...args]: readonly Buffer[], mayStore: boolean): SortRequest {
  let [isDescending, isText] = [false, false]
  let limit = { offset: 0, count: -1 }
  let by: Buffer | undefined
  let destination: Buffer | undefined
  const gets: Buffer[] = []
  for (let i = 0; i < args.length; i += 1) {
    const option = args[i]!.toString('latin1').toUpperCase()
    const [first, second] = [args[i + 1], args[i + 2]]
    if (option === 'ASC' || option === 'DESC') isDescending = option === 'DESC'
    else if (option === 'ALPHA') isText = true
    else if (option === 'LIMIT' && second !== undefined) {
      limit = { offset: parseIndex(first!), count: parseIndex(second) }
      i += 2
    } else if (first === undefined) throw syntaxError()
    else {
      if (option === 'BY') by = first
      else if (option === 'GET') gets.push(first)
      else if (option === 'STORE' && mayStore) destination = first
      else throw syntaxError()
      i += 1
    }
  }
  return { key: key!, isDescending, isText, limit, by, gets, destination }
}

/** Returns the key prefixes that the BY and GET patterns can read: the parts before the `*`. */
function prefixesOf({ key, by, gets }: SortRequest): readonly Buffer[] {
  const patterns = [by ?? NOTHING, ...gets].filter((pattern) => pattern.includes(STAR))
  return patterns.map((pattern) =>
    Buffer.concat([prefixOf(key), pattern.subarray(0, pattern.indexOf(STAR))]),
  )
}

function sort(request: SortRequest, login: Login): MultiKeyOperation {
  const { key, limit, gets, destination } = request
  const prefix = prefixOf(key)
  return (keys) => {
    // Check the permission for each key. Even if the prefix of a pattern is readable, the prefix
    // and an element together may form an internal key.
    const referred: Finder = {
      find: (name) => {
        const whole = prefix.length === 0 ? name : Buffer.concat([prefix, name])
        checkKey(login, 'read', 'SORT', whole)
        const isElsewhere = prefix.length === 0 && isKeyspaceKey(name)
        return isElsewhere || whole.length > KEY_BYTES_MAX ? undefined : keys.find(whole)
      },
    }
    const source = keys.find(key)
    const large = source?.kind === HEADER_KIND ? source.open!() : undefined
    const elements = inOrder(source, large, referred, request)
    const offset = Math.max(0, limit.offset)
    const end = limit.count < 0 ? elements.count : Math.min(elements.count, offset + limit.count)
    const { by, isText, isDescending } = request
    if (
      large !== undefined &&
      gets.length === 0 &&
      destination === undefined &&
      !by?.includes(STAR)
    ) {
      const inputs = ['reply', by, isText, isDescending, offset, end]
      return large.scan(inputs, () => replyInSteps(large, elements, offset, end))
    }
    const wanted: Buffer[] = []
    for (let i = offset; i < end; i += 1) wanted.push(elements.at(i))
    if (gets.length > 1 && wanted.length * gets.length > RESULTS_MAX) {
      throw ownRefusal(`SORT can return ${RESULTS_MAX} items; use LIMIT, or fewer GETs`)
    }
    const found =
      gets.length === 0
        ? wanted
        : wanted.flatMap((element) => gets.map((pattern) => findBy(referred, pattern, element)))
    if (destination === undefined) return found
    const next =
      found.length === 0 ? null : dataValue(storedList(found.map((each) => each ?? NOTHING)))
    return keys.update(destination, () => ({ next, reply: found.length }))
  }
}

function* replyInSteps(
  large: Collection,
  elements: SortSource,
  from: number,
  to: number,
): Steps<Reply> {
  const reply = new StringsReply('array')
  for (let i = from; i < to; i += 1) {
    reply.add(elements.at(i))
    if ((i + 1) % PAGE_ELEMENTS_MAX === 0) yield* pause(large)
  }
  return reply.finish()
}

function inOrder(
  found: FoundValue | undefined,
  large: Collection | undefined,
  referred: Finder,
  { by, isText, isDescending }: SortRequest,
): SortSource {
  const isOrdered = by !== undefined
  const source =
    large?.scan(['sort', isOrdered], () => readSortSource(large, isOrdered)) ??
    sortSourceOf(dataOf(found))
  if (by !== undefined && !by.includes(STAR)) {
    // BY without a `*` means no sorting. DESC still reverses a list or a sorted set.
    if (!isDescending || found === undefined || typeOf(found) === 'set') return source
    return { count: source.count, at: (index) => source.at(source.count - 1 - index) }
  }
  const byOf = (element: Buffer) => {
    const text = by === undefined ? element : findBy(referred, by, element)
    return isText ? text : numberOf(text)
  }
  // With BY, sorting reads other keys, which `Collection.scan` cannot do in the background.
  const scanned = by === undefined ? large : undefined
  const steps = () => sorted(scanned, source, byOf, isDescending)
  return runSteps(scanned, ['sorted', isText, isDescending], steps)
}

/** Elements without a text to sort by, or with an empty one, count as 0. */
function numberOf(text: Buffer | undefined): number {
  return text === undefined || text.length === 0 ? 0 : parseScore(text, NOT_NUMBERS)
}

/**
 * Returns the text that a pattern refers to. The first star in the pattern is replaced by the
 * element. This gives a key or, with `->`, the key of a hash and one of its fields. The pattern `#`
 * refers to the element itself.
 */
function findBy(keys: Finder, pattern: Buffer, element: Buffer): Buffer | undefined {
  if (pattern.toString('latin1') === '#') return element
  const at = pattern.indexOf(STAR)
  if (at < 0) return undefined
  const arrow = pattern.indexOf('->', at + 1)
  const isField = arrow >= 0 && arrow + 2 < pattern.length
  const rest = pattern.subarray(at + 1, isField ? arrow : pattern.length)
  const key = Buffer.concat([pattern.subarray(0, at), element, rest])
  if (key.length === 0 || key.length > KEY_BYTES_MAX) return undefined
  const found = keys.find(key)
  if (found === undefined) return undefined
  const type = typeOf(found)
  if (!isField) return type === 'string' ? textOf(found) : undefined
  if (type !== 'hash') return undefined
  const [large, field] = [largeOf(found, DataType.hash), pattern.subarray(arrow + 2)]
  return (
    (large === undefined ? smallHash.hget(found.bytes, field) : largeHash.hget(large, field)) ??
    undefined
  )
}
