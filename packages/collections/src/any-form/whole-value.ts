import { type Collection, inconsistent, type Steps } from '../large/collection'
import { formOf } from './forms'

const NO_LIMITS = Object.freeze({ count: Infinity, bytes: Infinity })

/** Reads a large collection into one value, its small form. The caller has checked its size. */
export function* wholeValue(large: Collection): Steps<Buffer> {
  const { value } = yield* formOf(large.type)!.page(large, undefined, NO_LIMITS)
  if (value === undefined) throw inconsistent()
  return value
}
