import type { Change, Collection, ScanPage, ScanRequest } from '@cassiopeia/collections'
import { wrongType } from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { type DataType, ITEMS_TYPE_AT } from '@cassiopeia/protocol'
import { parseScan } from './arguments/data-arguments'
import { changing, dataOf, inBothForms, reading, scanning } from './key-command'
import { type Reply, same } from './protocol/reply'

/** Builds operations from two functions: one for a small collection, one for a large one. */
export interface FormOperations {
  changing<Result extends Reply>(
    small: (present: Buffer | undefined) => Change<Result>,
    large: (collection: Collection) => Result,
    replyOf?: (result: Result) => Reply,
  ): KeyOperation<Reply>
  reading(
    small: (present: Buffer | undefined) => Reply,
    large: (collection: Collection) => Reply,
  ): KeyOperation<Reply>
  scanning(
    args: readonly Buffer[],
    small: (present: Buffer | undefined, request: ScanRequest) => ScanPage,
    large: (collection: Collection, request: ScanRequest, args: readonly Buffer[]) => ScanPage,
  ): KeyOperation<Reply>
}

export function inForms(type: DataType): FormOperations {
  return {
    changing: (small, large, replyOf = same) =>
      inBothForms(type, changing(small, replyOf), (collection) => replyOf(large(collection))),
    reading: (small, large) => inBothForms(type, reading(small), large),
    scanning: (args, small, large) =>
      inBothForms(type, typeFirst(type, scanning(args, small)), (collection) => {
        const { next, items } = large(collection, parseScan(args), args)
        return [String(next), items]
      }),
  }
}

/** A wrong type is reported before wrong options, as in Redis. */
function typeFirst(type: DataType, operation: KeyOperation<Reply>): KeyOperation<Reply> {
  return (found) => {
    if ((dataOf(found)?.[ITEMS_TYPE_AT] ?? type) !== type) throw wrongType()
    return operation(found)
  }
}
