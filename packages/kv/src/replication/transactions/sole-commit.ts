import {
  CELL_STAMP_AT,
  HEADER_KIND,
  invariant,
  KeyMap,
  keyHash,
  NEVER,
  STAMP_BYTES,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../large-collections/element-session'
import { advance, keyStateOf, type Task } from '../paxos/operations/advance'
import { forgottenBy } from '../paxos/proposer/round'
import { mayFollow, type OwnCell } from '../paxos/proposer/sole-replica'
import type { SoleNodeParts } from '../paxos/serial-service'
import type { PlacedCell } from '../replica/local-replica'
import { type FoundKey, nameOf, type SeenKey } from './transaction-view'

interface Found extends OwnCell {
  readonly partition: number
  readonly hash: number
}

/**
 * The reads and writes of transactions on a node that is the only replica of all keys. An instance
 * is valid for one turn of the event loop: later, the keys may have changed.
 */
export class SoleCommit {
  private readonly found = new KeyMap<Found>()

  constructor(private readonly options: SoleNodeParts) {}

  /** @returns undefined if the key must be loaded first. */
  read(key: Buffer, name: string): FoundKey | undefined {
    const hash = keyHash(key, 0, key.length)
    const partition = this.options.partitionOf(key, hash)
    const own = this.options.sole.find(key, partition, hash)
    if (own === undefined) return undefined
    this.found.set(name, { cell: own.cell, partition, hash })
    return keyStateOf(own.cell, this.options.wallMs)
  }

  get wallMs(): number {
    return this.options.wallMs
  }

  /** See `SoleReplica.load`. */
  load(key: Buffer): Promise<boolean> {
    return this.options.sole.load(key, this.options.partitionOf(key, keyHash(key, 0, key.length)))
  }

  /**
   * Writes the new values of all keys, or none.
   * @returns undefined if the transactions must be tried again. Otherwise as `SoleReplica.write`.
   * @throws CassioError if this node must not write.
   */
  write(written: readonly SeenKey[], elements: ElementSession): Promise<void> | undefined {
    const { stamper, sole, headers } = this.options
    const refusal = stamper.refusal()
    if (refusal !== undefined) throw refusal
    const cells: PlacedCell[] = []
    /** Headers of large collections whose changed elements are not part of this write. */
    const pendingHeaders: (readonly [Buffer, Buffer])[] = []
    let leftBytes = headers.limits.mutationBytes
    for (const { key, next } of written) {
      const found = this.found.get(nameOf(key))
      invariant(found !== undefined, 'a key is read in the turn in which it is written')
      const together = next ? headers.withCells(key, next, elements, leftBytes) : undefined
      const cell = this.cellOf(key, found, together?.value ?? next!)
      if (cell === undefined) return undefined
      for (const each of together?.cells ?? []) {
        cells.push(each)
        leftBytes -= each.cell.length
      }
      if (together === undefined && next?.kind === HEADER_KIND) pendingHeaders.push([key, cell])
      cells.push({ cell, partition: found.partition, hash: found.hash })
    }
    const done = sole.write(cells)
    if (pendingHeaders.length === 0) return done
    return done?.then(() => {
      for (const [key, cell] of pendingHeaders) headers.onDecided(key, cell, true)
    })
  }

  private cellOf(key: Buffer, found: Found, next: StoredValue | null): Buffer | undefined {
    const { stamper, token, wallMs } = this.options
    const ballot = Buffer.alloc(STAMP_BYTES)
    if (!stamper.stamp(ballot, 0)) return undefined
    if (!mayFollow(ballot, found)) {
      const { cell } = found
      if (!stamper.isTooFarAhead(cell!, CELL_STAMP_AT)) stamper.observe(cell!, CELL_STAMP_AT)
      return undefined
    }
    const task: Task = {
      tokens: [token],
      isRepeat: false,
      isNamed: false,
      mayRepeat: true,
      results: new Map(),
      run: () => ({ next, result: undefined }),
    }
    const forgottenMs = this.options.sole.forgottenMs(found.partition, found.hash)
    const forgotten = found.cell === undefined ? forgottenBy(forgottenMs) : NEVER
    return advance({ key, newest: found.cell, forgotten, ballot, tasks: [task], wallMs }).cell
  }
}
