import { readUint32, readUint48, writeUint32, writeUint48 } from '@cassiopeia/protocol'
import { fieldsIn, headItem, withFields } from '../stored-stream'
import { ID_MIN } from '../stream-id'
import { EMPTY_ROOT } from './record-tree'

const Field = Object.freeze({
  isCounted: 0,
  openAdded: 1,
  epoch: 2,
  nextGroup: 6,
  sweepFrom: 10,
  sweepTo: 14,
  nextNode: 18,
  trimmedCount: 24,
  trimmedBytes: 30,
  parts: 36,
})
const NOTHING = Buffer.alloc(0)
const NEW_HEAD = headItem({ lastId: ID_MIN, added: 0n, deletedId: ID_MIN, groups: 0 }, false)

/**
 * The summary is the part of a large stream's header that is specific to streams.
 * @see docs/internals/formats/collections.md
 */
export class StreamSummary {
  /** Whether `head` stores the counters `added`, `deletedId` and `groups` besides `lastId`. */
  isCounted = false
  /** The `StreamHead`, encoded as in a small stream. */
  head: Buffer = NEW_HEAD
  /** A number in each entry's element name. It rises when XSETID lets an empty stream reuse ids. */
  epoch = 0
  /** The element names of the first entry and the last (`top`). Meaningless in an empty stream. */
  first: Buffer = NOTHING
  top: Buffer = NOTHING
  /** The highest element name that XDEL has removed. No tombstone lies between `gap` and `top`. */
  gap: Buffer = NOTHING
  /** The number and size of trimmed entries (below `first`) whose cells are not deleted yet. */
  trimmedCount = 0
  trimmedBytes = 0
  /**
   * Entries are grouped in blocks. `open` is the record of the block that takes new entries (empty
   * if there is none), and `openAdded` is how many it has taken.
   */
  open: Buffer = NOTHING
  openAdded = 0
  /** The root of the tree that holds all other blocks. */
  blocks: Buffer = EMPTY_ROOT
  nextNode = 0
  nextGroup = 0
  /** The queued sweeps (cleanups of groups and consumers) have the numbers [sweepFrom, sweepTo). */
  sweepFrom = 0
  sweepTo = 0
  /** The names of consumer groups that have no entries left to read. The list may be incomplete. */
  idleGroups: Buffer[] = []

  /** @param bytes Empty for a new stream. */
  constructor(bytes: Buffer) {
    if (bytes.length === 0) return
    this.isCounted = bytes[Field.isCounted] === 1
    this.openAdded = bytes[Field.openAdded]!
    this.epoch = readUint32(bytes, Field.epoch)
    this.nextGroup = readUint32(bytes, Field.nextGroup)
    this.sweepFrom = readUint32(bytes, Field.sweepFrom)
    this.sweepTo = readUint32(bytes, Field.sweepTo)
    this.nextNode = readUint48(bytes, Field.nextNode)
    this.trimmedCount = readUint48(bytes, Field.trimmedCount)
    this.trimmedBytes = readUint48(bytes, Field.trimmedBytes)
    const parts = fieldsIn(bytes, Field.parts)
    if (parts.length < 6) throw new RangeError('header of a collection: summary is cut off')
    this.head = parts[0]!
    this.first = parts[1]!
    this.top = parts[2]!
    this.gap = parts[3]!
    this.open = parts[4]!
    this.blocks = parts[5]!
    this.idleGroups = parts.slice(6)
  }

  encode(): Buffer {
    const { head, first, top, gap, open, blocks, idleGroups } = this
    const bytes = withFields(Field.parts, [head, first, top, gap, open, blocks, ...idleGroups])
    bytes[Field.isCounted] = this.isCounted ? 1 : 0
    bytes[Field.openAdded] = this.openAdded
    writeUint32(bytes, Field.epoch, this.epoch)
    writeUint32(bytes, Field.nextGroup, this.nextGroup)
    writeUint32(bytes, Field.sweepFrom, this.sweepFrom)
    writeUint32(bytes, Field.sweepTo, this.sweepTo)
    writeUint48(bytes, Field.nextNode, this.nextNode)
    writeUint48(bytes, Field.trimmedCount, this.trimmedCount)
    writeUint48(bytes, Field.trimmedBytes, this.trimmedBytes)
    return bytes
  }
}
