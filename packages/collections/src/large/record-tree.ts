import { copyBytes, readUint48, writeUint48 } from '@cassiopeia/protocol'
import { type Collection, inconsistent, type Steps, valuesOf } from './collection'

/**
 * A B+ tree of fixed-size records. Each tree node is stored as one element (a named value) of a
 * large collection. Streams use such trees for their blocks of entries and for their pending
 * (unacknowledged) entries.
 *
 * A collection's elements are sorted anyway, but a range read over them must skip tombstones.
 * Remembering where the live elements begin would not help: one old entry may stay pending, with
 * millions of tombstones after it. The tree reads its nodes by name, so it never meets a tombstone.
 *
 * - The root is small, and the tree's owner stores it. A tree with few records needs no elements.
 * - A node is a sequence of records. In an inner node, a record has the lowest key that its child
 *   may contain, and the child's number. Keys below the first record belong to the first child.
 * - A full node is split in half. But if the new record comes last, only that record moves to the
 *   new node. So ascending keys fill their nodes.
 * - A node is deleted when it is empty. Nodes are not merged, because records are mostly removed in
 *   the order in which they were added.
 */
export interface TreeShape {
  /** A record begins with its key. */
  readonly keyBytes: number
  readonly recordBytes: number
  /** Whether each record ends with a `Weight`. Inner nodes store each child's total weight. */
  readonly isWeighted: boolean
  readonly rootRecordsMax: number
  /** Must be greater than `rootRecordsMax`. */
  readonly nodeRecordsMax: number
}

/** Where the nodes of a tree are. */
export interface TreeSpace {
  readonly collection: Collection
  /** A node's element name is this prefix followed by the node's number. */
  readonly prefix: Buffer
  /** Returns a number that no node with this prefix has had. */
  newNumber(): number
}

/** The number and size of the items, such as stream entries, that a record stands for. */
export interface Weight {
  readonly count: number
  readonly bytes: number
}

/** A record, and the total weight of all records before it. */
export interface Located extends Weight {
  readonly record: Buffer
}

const NUMBER_BYTES = 6
export const WEIGHT_BYTES: number = 2 * NUMBER_BYTES
/** The root of a tree without records: its height, and nothing else. */
export const EMPTY_ROOT: Buffer = Buffer.alloc(1)
/** A walk reads at most this many nodes at a time. */
const WALK_NODES_MAX = 64
const NOTHING = Buffer.alloc(0)

export function numberedName(prefix: Buffer, number: number): Buffer {
  const name = Buffer.allocUnsafe(prefix.length + NUMBER_BYTES)
  name.set(prefix)
  writeUint48(name, prefix.length, number)
  return name
}

export class RecordTree {
  private root: TreeNode
  /** The nodes that were read or made, by number. */
  private readonly nodes = new Map<number, TreeNode>()

  /** @param root The last result of `save`, or `EMPTY_ROOT`. */
  constructor(
    private readonly shape: TreeShape,
    private readonly space: TreeSpace,
    root: Buffer,
  ) {
    this.root = new TreeNode(shape, root[0]!, root.subarray(1))
  }

  get isEmpty(): boolean {
    return this.root.count === 0
  }

  get weight(): Weight {
    return this.root.weightBefore(this.root.count)
  }

  /** Reads the nodes for these keys level by level, so that each level costs one round trip. */
  load(keys: readonly Buffer[]): void {
    if (keys.length < 2 || this.root.height === 0) return
    let parents = keys.map(() => this.root)
    while (parents[0]!.height > 0) {
      const numbers = parents.map((parent, i) => parent.childAt(parent.floor(keys[i]!)))
      const missing = [...new Set(numbers)].filter((number) => !this.nodes.has(number))
      const values = missing.map((number) => this.space.collection.get(this.nameOf(number)))
      const height = parents[0]!.height - 1
      for (const [i, number] of missing.entries()) {
        this.nodes.set(number, this.decode(height, values[i]))
      }
      parents = numbers.map((number) => this.nodes.get(number)!)
    }
  }

  /** @param key Only its first `keyBytes` bytes count, here and in all other methods. */
  get(key: Buffer): Buffer | undefined {
    let node = this.root
    while (node.height > 0) node = this.child(node, node.floor(key))
    const index = node.floor(key)
    return node.has(index, key) ? node.copyOf(index) : undefined
  }

  /** Returns the first or the last record. */
  end(isLast: boolean): Buffer | undefined {
    let node = this.root
    while (node.height > 0) node = this.child(node, isLast ? node.count - 1 : 0)
    return node.count === 0 ? undefined : node.copyOf(isLast ? node.count - 1 : 0)
  }

  /**
   * Returns the last record whose key is not above `key`. If `key` lies between two leaves, the
   * result may be the first record after `key` instead. The tree must be weighted and not empty.
   */
  locateKey(key: Buffer): Located {
    return this.locate((node) => node.floor(key))
  }

  /** Returns the record that stands for item number `rank`, which must exist. See `Weight`. */
  locateRank(rank: number): Located {
    return this.locate((node, before) => node.indexOfRank(rank - before))
  }

  /**
   * Adds `record`, or stores it in place of the record whose key is `key`.
   * @param key May be lower than the key in `record`, if the tree never had a key between the two.
   * @returns the record that was replaced.
   */
  put(record: Buffer, key: Buffer = record): Buffer | undefined {
    return this.change(key, record)
  }

  /** @returns the record that was removed. */
  remove(key: Buffer): Buffer | undefined {
    return this.change(key, undefined)
  }

  /** Writes the nodes that have changed. @returns the root. */
  save(): Buffer {
    for (const [number, node] of this.nodes) {
      if (node.isChanged) this.space.collection.put(this.nameOf(number), node.seal())
    }
    const { height, count } = this.root
    return count === 0 ? EMPTY_ROOT : Buffer.concat([Buffer.of(height), this.root.seal()])
  }

  /**
   * Visits the records as they were last saved, in order, until `visit` returns false.
   * @param from The walk begins with the record that `locateKey` returns for this key.
   */
  *walk(
    from: Buffer,
    isReverse: boolean,
    visit: (records: Buffer, at: number) => boolean,
  ): Steps<void> {
    yield* this.walkNode(this.root, from, isReverse ? -1 : 1, visit)
  }

  /** @returns whether the walk goes on. */
  private *walkNode(
    node: TreeNode,
    from: Buffer,
    step: number,
    visit: (records: Buffer, at: number) => boolean,
  ): Steps<boolean> {
    let index = node.floor(from)
    const hasMore = () => index >= 0 && index < node.count
    if (node.height === 0) {
      for (; hasMore(); index += step) if (!visit(node.bytes, index * node.width)) return false
      return true
    }
    for (let batch = 1; hasMore(); batch = Math.min(2 * batch, WALK_NODES_MAX)) {
      const names: Buffer[] = []
      for (; hasMore() && names.length < batch; index += step) {
        names.push(this.nameOf(node.childAt(index)))
      }
      for (const value of yield* valuesOf(this.space.collection, names)) {
        const child = this.decode(node.height - 1, value)
        if (!(yield* this.walkNode(child, from, step, visit))) return false
      }
    }
    return true
  }

  private locate(choose: (node: TreeNode, countBefore: number) => number): Located {
    let [count, bytes] = [0, 0]
    for (let node = this.root; ; ) {
      if (node.count === 0) throw inconsistent()
      const index = choose(node, count)
      const before = node.weightBefore(index)
      count += before.count
      bytes += before.bytes
      if (node.height === 0) return { record: node.copyOf(index), count, bytes }
      node = this.child(node, index)
    }
  }

  private change(key: Buffer, record: Buffer | undefined): Buffer | undefined {
    const replaced = this.changeBelow(this.root, key, record)
    const { root, shape } = this
    if (root.count > shape.rootRecordsMax) {
      this.root = new TreeNode(shape, root.height + 1, NOTHING)
      this.root.splice(0, 0, this.adopt(root))
    } else if (record === undefined) this.lowerRoot()
    return replaced
  }

  private changeBelow(node: TreeNode, key: Buffer, record: Buffer | undefined): Buffer | undefined {
    const index = node.floor(key)
    if (node.height === 0) {
      const replaced = node.has(index, key) ? node.copyOf(index) : undefined
      if (replaced !== undefined) node.splice(index, 1, record)
      else if (record !== undefined) {
        const isAfter = node.count > 0 && node.compare(index, key) < 0
        node.splice(isAfter ? index + 1 : index, 0, record)
      }
      return replaced
    }
    const child = this.child(node, index)
    const replaced = this.changeBelow(child, key, record)
    if (child.count === 0) {
      this.drop(node.childAt(index))
      node.splice(index, 1, undefined)
      return replaced
    }
    if (child.count > this.shape.nodeRecordsMax) {
      const isAppended = index === node.count - 1 && child.floor(key) === child.count - 1
      const upper = child.cutAt(isAppended ? child.count - 1 : child.count >>> 1)
      node.splice(index + 1, 0, this.adopt(upper))
    }
    if (this.shape.isWeighted) node.setWeight(index, child.weightBefore(child.count))
    return replaced
  }

  /** Replaces the root by its only child, if that child fills at most half a root. */
  private lowerRoot(): void {
    while (this.root.height > 0 && this.root.count === 1) {
      const child = this.child(this.root, 0)
      if (2 * child.count > this.shape.rootRecordsMax) return
      this.drop(this.root.childAt(0))
      this.root = child
    }
    if (this.root.count === 0) this.root = new TreeNode(this.shape, 0, NOTHING)
  }

  /** Gives a node a number. @returns the record for its parent. */
  private adopt(node: TreeNode): Buffer {
    const { keyBytes, isWeighted } = this.shape
    const number = this.space.newNumber()
    this.nodes.set(number, node)
    const record = Buffer.allocUnsafe(innerBytes(this.shape))
    copyBytes(node.bytes, 0, keyBytes, record, 0)
    writeUint48(record, keyBytes, number)
    if (isWeighted) writeWeight(record, record.length, node.weightBefore(node.count))
    return record
  }

  private drop(number: number): void {
    this.nodes.delete(number)
    this.space.collection.delete(this.nameOf(number))
  }

  private child(parent: TreeNode, index: number): TreeNode {
    const number = parent.childAt(index)
    let node = this.nodes.get(number)
    if (node === undefined) {
      node = this.decode(parent.height - 1, this.space.collection.get(this.nameOf(number)))
      this.nodes.set(number, node)
    }
    return node
  }

  private decode(height: number, value: Buffer | undefined): TreeNode {
    if (value === undefined || value.length === 0) throw inconsistent()
    return new TreeNode(this.shape, height, value)
  }

  private nameOf(number: number): Buffer {
    return numberedName(this.space.prefix, number)
  }
}

/** Reads the weight of the record that ends at `end`. */
export function readWeight(records: Buffer, end: number): Weight {
  const count = readUint48(records, end - WEIGHT_BYTES)
  return { count, bytes: readUint48(records, end - NUMBER_BYTES) }
}

export function writeWeight(records: Buffer, end: number, { count, bytes }: Weight): void {
  writeUint48(records, end - WEIGHT_BYTES, count)
  writeUint48(records, end - NUMBER_BYTES, bytes)
}

function innerBytes({ keyBytes, isWeighted }: TreeShape): number {
  return keyBytes + NUMBER_BYTES + (isWeighted ? WEIGHT_BYTES : 0)
}

/** A node whose records stay encoded. The bytes are copied before the first change. */
class TreeNode {
  readonly width: number
  count: number
  /** Whether `bytes` is a copy that is not stored yet. It may have free space at its end. */
  isChanged = false

  constructor(
    private readonly shape: TreeShape,
    readonly height: number,
    public bytes: Buffer,
  ) {
    this.width = height === 0 ? shape.recordBytes : innerBytes(shape)
    this.count = bytes.length / this.width
    if (!Number.isInteger(this.count)) throw inconsistent()
  }

  compare(index: number, key: Buffer): number {
    const { bytes } = this
    const at = index * this.width
    for (let i = 0; i < this.shape.keyBytes; i += 1) {
      const difference = bytes[at + i]! - key[i]!
      if (difference !== 0) return difference
    }
    return 0
  }

  has(index: number, key: Buffer): boolean {
    return index < this.count && this.compare(index, key) === 0
  }

  /** Returns the index of the last record whose key is not above `key`; 0 if there is none. */
  floor(key: Buffer): number {
    let low = 0
    let high = this.count - 1
    // Most keys are new, and the highest so far.
    if (high <= 0 || this.compare(high, key) <= 0) return Math.max(0, high)
    while (low < high) {
      const middle = (low + high + 1) >>> 1
      if (this.compare(middle, key) <= 0) low = middle
      else high = middle - 1
    }
    return low
  }

  indexOfRank(rank: number): number {
    let sum = 0
    for (let index = 0; index < this.count; index += 1) {
      sum += readUint48(this.bytes, (index + 1) * this.width - WEIGHT_BYTES)
      if (sum > rank) return index
    }
    throw inconsistent()
  }

  childAt(index: number): number {
    return readUint48(this.bytes, index * this.width + this.shape.keyBytes)
  }

  copyOf(index: number): Buffer {
    const record = Buffer.allocUnsafe(this.width)
    copyBytes(this.bytes, index * this.width, (index + 1) * this.width, record, 0)
    return record
  }

  weightBefore(index: number): Weight {
    let [count, bytes] = [0, 0]
    for (let end = index * this.width; end > 0; end -= this.width) {
      count += readUint48(this.bytes, end - WEIGHT_BYTES)
      bytes += readUint48(this.bytes, end - NUMBER_BYTES)
    }
    return { count, bytes }
  }

  setWeight(index: number, weight: Weight): void {
    this.own(this.count)
    writeWeight(this.bytes, (index + 1) * this.width, weight)
  }

  splice(index: number, removed: 0 | 1, record: Buffer | undefined): void {
    const { width, count } = this
    const added = record === undefined ? 0 : 1
    this.own(count + Math.max(0, added - removed))
    if (added !== removed && index + removed < count) {
      this.bytes.copyWithin((index + added) * width, (index + removed) * width, count * width)
    }
    if (record !== undefined) this.bytes.set(record, index * width)
    this.count += added - removed
  }

  /** Moves the records from `index` on into a new node. */
  cutAt(index: number): TreeNode {
    const records = this.bytes.subarray(index * this.width, this.count * this.width)
    const upper = new TreeNode(this.shape, this.height, records)
    upper.own(upper.count)
    this.count = index
    return upper
  }

  /** Returns the records. Later changes do not affect these bytes. */
  seal(): Buffer {
    this.isChanged = false
    return this.bytes.subarray(0, this.count * this.width)
  }

  private own(capacity: number): void {
    const needed = capacity * this.width
    if (this.isChanged && needed <= this.bytes.length) return
    // A node that grows twice in one command probably grows further.
    const own = Buffer.allocUnsafe(this.isChanged ? 2 * needed : needed)
    copyBytes(this.bytes, 0, this.count * this.width, own, 0)
    this.bytes = own
    this.isChanged = true
  }
}
