import type { ScoredMember, Side } from '@cassiopeia/collections'
import { sortedSetRanges as ranges } from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { refusal, syntaxError, withoutKeyspace } from '@cassiopeia/protocol'
import { parseIndex } from '../../arguments/data-arguments'
import type { MultiKeyOperation } from '../../command'
import { Double, NO_ARRAY, type Reply } from '../../protocol/reply'
import { popping } from '../lists/list-operations'
import { changingSorted } from '../sorted-sets/sorted-set-operations'

/**
 * Takes items from a value. Its reply is the command's answer without the key, or null if the value
 * was empty.
 */
export type PopOperation = KeyOperation<Reply>

/** A request to pop from the first of these keys that is not empty. */
export interface PopRequest {
  readonly keys: readonly Buffer[]
  readonly pop: PopOperation
  /** The most items that `pop` takes. The default is 1. */
  readonly count?: number
}

export const FIRST_ELEMENT: PopOperation = elementsAt('left')
export const LAST_ELEMENT: PopOperation = elementsAt('right')
export const LOWEST_SCORE: PopOperation = changingSorted((each) => ranges.zpopmin(each), scored)
export const HIGHEST_SCORE: PopOperation = changingSorted((each) => ranges.zpopmax(each), scored)

/** The pop operations of LMPOP and ZMPOP, by type and side. Each takes up to `count` items. */
const SIDES: Readonly<
  Record<'list' | 'sorted-set', Record<string, (count: number) => PopOperation>>
> = {
  list: {
    LEFT: (count) => elementsAt('left', count),
    RIGHT: (count) => elementsAt('right', count),
  },
  'sorted-set': {
    MIN: (count) => changingSorted((each) => ranges.zpopmin(each, count), allScored),
    MAX: (count) => changingSorted((each) => ranges.zpopmax(each, count), allScored),
  },
}

/**
 * Parses the arguments of LMPOP and ZMPOP, from `numkeys` on.
 * @throws ReplyError
 */
export function parsePopRequest(
  type: 'list' | 'sorted-set',
  [countText, ...args]: readonly Buffer[],
): PopRequest {
  const keyCount = parsePositive(countText!, 'numkeys should be greater than 0')
  const [side, ...options] = args.slice(keyCount)
  const fromSide = SIDES[type][side?.toString('latin1').toUpperCase() ?? '']
  if (fromSide === undefined) throw syntaxError()
  const [word, limit] = options
  if (options.length > 0 && word!.toString('latin1').toUpperCase() !== 'COUNT') throw syntaxError()
  if (options.length === 1) throw syntaxError()
  const count = limit === undefined ? 1 : parsePositive(limit, 'count should be greater than 0')
  if (options.length > 2) throw syntaxError()
  return { keys: args.slice(0, keyCount), pop: fromSide(count), count }
}

/** Returns an operation that pops from the first key that is not empty, without waiting. */
export function popFirst({ keys, pop }: PopRequest): MultiKeyOperation {
  return (at) => {
    for (const key of keys) {
      const found = at.update(key, pop) as readonly Reply[] | null
      if (found !== null) return [withoutKeyspace(key), ...found]
    }
    return NO_ARRAY
  }
}

/** Parses a number that must be at least 1. @throws ReplyError with `message`. */
export function parsePositive(text: Buffer, message: string): number {
  const count = parseIndex(text, message)
  if (count < 1) throw refusal(message)
  return count
}

/** Takes one element from a list, or an array of them if there is a count. */
function elementsAt(side: Side, count?: number): PopOperation {
  return popping(side, count, elementReply)
}

function elementReply(element: Buffer | readonly Buffer[] | null): Reply {
  return element === null ? null : [element]
}

function scored([first]: readonly ScoredMember[]): Reply {
  return first === undefined ? null : pairOf(first)
}

function allScored(found: readonly ScoredMember[]): Reply {
  return found.length === 0 ? null : [found.map(pairOf)]
}

function pairOf({ member, score }: ScoredMember): Reply[] {
  return [member, new Double(score)]
}
