import { CassioError, DataType } from '@cassiopeia/protocol'
import { ItemCollector } from '../item-collector'
import { Items } from '../items'
import type { Steps } from './collection'
import { type CollectionForm, TIDY_ELEMENTS_MAX } from './collection-form'
import { LargeList } from './large-list'
import { push } from './list'
import type { ListReader } from './list-reader'

/** A cursor is the next element's position and id. Ids are 0, except for elements from LINSERT. */
const CURSOR_BYTES = 16

export const LIST_FORM: CollectionForm = {
  append(target, small) {
    push(target, 'right', new Items(DataType.list, small).slice())
  },

  *page(source, cursor, limits) {
    const reader = new LargeList(source).reader()
    const from = cursor === undefined ? 0 : yield* indexAt(reader, source.count, cursor)
    const to = Math.min(source.count, from + Math.max(1, limits.count))
    const elements = new ItemCollector()
    yield* reader.visit({ from, to }, (element) => {
      elements.add(element)
      return elements.bytes < limits.bytes
    })
    const end = from + elements.count
    return {
      value: elements.toValue(DataType.list),
      next: end < source.count ? yield* cursorAt(reader, end) : undefined,
    }
  },

  tidy(collection) {
    const list = new LargeList(collection)
    if (list.hasRemoved) list.save(TIDY_ELEMENTS_MAX)
    return list.hasRemoved
  },
}

function* cursorAt(reader: ListReader, next: number): Steps<Buffer> {
  const { part, index } = yield* reader.find(next)
  const cursor = Buffer.allocUnsafe(CURSOR_BYTES)
  cursor.writeBigUInt64BE(BigInt(part.start + index), 0)
  cursor.writeBigUInt64BE(BigInt(part.id), 8)
  return cursor
}

/**
 * Returns the list index at which a cursor continues. Elements that LINSERT has inserted may share
 * a position, and their ids say nothing about their order. So if the cursor names an inserted
 * element that is gone, paging continues with the first inserted element at that position.
 */
function* indexAt(reader: ListReader, count: number, cursor: Buffer): Steps<number> {
  if (cursor.length !== CURSOR_BYTES) throw new CassioError('CASSIO_INVALID', 'invalid cursor')
  const [position, id] = [Number(cursor.readBigUInt64BE(0)), Number(cursor.readBigUInt64BE(8))]
  let firstInserted: number | undefined
  for (let index = yield* reader.runBefore(position); index < count; ) {
    const { part: run } = yield* reader.find(index)
    if (run.id !== 0 && run.start === position && id !== 0) {
      if (run.id === id) return index
      firstInserted ??= index
    }
    if (run.start > position || (run.id === 0 && run.start + run.count > position)) {
      return firstInserted ?? index + Math.max(0, position - run.start)
    }
    index += run.count
  }
  return firstInserted ?? count
}
