import { CassioError } from '@cassiopeia/protocol'
import { Encoded, encodeReply, MultipleReplies, Pairs, type Reply, type RespVersion } from './reply'

/** The size of a slice: a part of a reply that is encoded in one step. Nested items count too. */
export const SLICE_ITEMS = 8_192

/** Whether encoding the reply in one step could keep the node from serving other clients. */
export function isLong(reply: Reply): boolean {
  return itemsIn(reply, SLICE_ITEMS) > SLICE_ITEMS
}

/**
 * Encodes a reply as `encodeReply` does, but yields after each slice of `SLICE_ITEMS` items.
 * @throws CassioError CASSIO_VALUE_TOO_LARGE above `bytesMax`.
 */
export function* encodeInSlices(
  reply: Reply,
  version: RespVersion,
  bytesMax: number,
): Generator<void, Buffer> {
  const slices: Buffer[] = []
  let parts: Reply[] = []
  let [items, bytes] = [0, 0]
  const endSlice = () => {
    const slice = encodeReply(new MultipleReplies(parts), version, bytesMax)
    bytes += slice.length
    if (bytes > bytesMax) {
      const message = `the answer would have more than ${bytesMax} bytes; ask for less`
      throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
    }
    slices.push(slice)
    parts = []
    items = 0
  }
  const stack: Iterator<Reply>[] = [[reply].values()]
  while (stack.length > 0) {
    const { done, value } = stack.at(-1)!.next()
    const count = done ? 0 : itemsIn(value, SLICE_ITEMS)
    if (done) stack.pop()
    else if (count <= SLICE_ITEMS) {
      parts.push(value)
      items += count
    } else {
      parts.push(new Encoded(Buffer.from(`${headOf(value, version)}\r\n`)))
      stack.push(partsOf(value, version))
    }
    if (items < SLICE_ITEMS) continue
    endSlice()
    yield
  }
  endSlice()
  return Buffer.concat(slices, bytes)
}

/** Counts the items of a reply, including itself and nested items. Stops above `limit`. */
function itemsIn(reply: Reply, limit: number): number {
  if (typeof reply !== 'object' || reply instanceof Buffer) return 1
  const items = reply instanceof Pairs ? reply.pairs : reply
  if (!(Array.isArray(items) || items instanceof Set || items instanceof Map)) return 1
  let count = 1
  for (const item of items as Iterable<Reply>) {
    count += itemsIn(item, limit - count)
    if (count > limit) break
  }
  return count
}

function headOf(reply: Reply, version: RespVersion): string {
  if (reply instanceof Map) return version === 3 ? `%${reply.size}` : `*${2 * reply.size}`
  if (reply instanceof Set) return `${version === 3 ? '~' : '*'}${reply.size}`
  if (reply instanceof Pairs) return `*${reply.pairs.length * (version === 3 ? 1 : 2)}`
  return `*${(reply as readonly Reply[]).length}`
}

function partsOf(reply: Reply, version: RespVersion): Iterator<Reply> {
  if (reply instanceof Pairs) return version === 3 ? reply.pairs.values() : flat(reply.pairs)
  return reply instanceof Map ? flat(reply) : (reply as Iterable<Reply>)[Symbol.iterator]()
}

function* flat(pairs: Iterable<readonly [Reply, Reply]>): Generator<Reply> {
  for (const [first, second] of pairs) {
    yield first
    yield second
  }
}
