import type { ElementChange, Generation, Header } from '@cassiopeia/collections'
import { BoundedMap, type StampText } from '@cassiopeia/protocol'
import { KnownElements } from './known-elements'

export interface GenerationState {
  /** A quorum has the cells of all changes up to this stamp. */
  written: StampText
  /** Cached elements. To forget them, replace this object. Operations may still use the old one. */
  known: KnownElements | undefined
  /** The memory that the state took when it was last used. */
  bytes: number
}

/** The memory of a state without elements. */
const STATE_BYTES = 512
/** One generation may take this share of the memory. */
const SHARE_MAX = 1 / 8
/** Sorts above all element names, because their characters are bytes. */
const NAMES_END = '\u0100'

/**
 * A cache for the large collections (generations) that this node has changed most recently. A
 * collection's header lists each change until the change is written as a cell. For each collection,
 * the cache holds some elements, and the stamp `written` up to which the changes are written (rule
 * 3 in `headers.ts`).
 *
 * A cached element always comes from a change that Paxos has decided, and is at least as new as
 * `written`. A later change of the element would be listed in the header. So the cached element is
 * right unless the current header lists it. If a header shows that another node has written further
 * cells, all cached elements of that collection are forgotten.
 */
export class GenerationMemory {
  /** The least recently used is first. */
  private readonly states: BoundedMap<GenerationState>

  /** @param keepsElements False: only the stamps are remembered. */
  constructor(
    private readonly bytesMax: number,
    private readonly keepsElements: boolean,
  ) {
    this.states = new BoundedMap({
      weightMax: bytesMax,
      weigh: ({ bytes }) => bytes,
      keepsOne: true,
    })
  }

  /** Returns the highest stamp up to which the collection's changes are known to be written. */
  writtenOf({ fields: { generation, written } }: Header): StampText {
    const own = this.states.get(generation.id)?.written
    return own !== undefined && own > written ? own : written
  }

  /** Returns the collection's state, after raising its `written` to at least the header's. */
  stateOf({ fields: { generation, written } }: Header): Readonly<GenerationState> {
    return this.touch(generation.id, written)
  }

  /**
   * Records that a quorum has all changes of a decided header.
   * @param changes The header's changes above the stamp `from`. The others were written before.
   */
  onWritten(header: Header, from: StampText, changes: readonly ElementChange[]): void {
    const { generation, latest } = header.fields
    const state = this.touch(generation.id, from)
    if (state.written >= latest) return
    const isWhole = header.isNew && state.written === header.fields.written
    state.written = latest
    if (header.listedBytes > this.bytesMax * SHARE_MAX) state.known = this.newKnown()
    else {
      // A new collection's header lists all its elements, so no other name exists.
      if (isWhole) state.known?.clear('', NAMES_END)
      state.known?.apply(changes)
    }
    this.touch(generation.id, latest)
  }

  /** Updates the generation's memory use, after a read has added known elements. */
  recount({ id }: Generation): void {
    const state = this.states.get(id)
    if (state !== undefined) this.touch(id, state.written)
  }

  private touch(id: string, written: StampText): GenerationState {
    const { states, bytesMax } = this
    const state = states.take(id) ?? { written, known: this.newKnown(), bytes: 0 }
    if (written > state.written || (state.known?.bytes ?? 0) > bytesMax * SHARE_MAX) {
      state.known = this.newKnown()
    }
    if (written > state.written) state.written = written
    state.bytes = STATE_BYTES + (state.known?.bytes ?? 0)
    states.set(id, state)
    return state
  }

  private newKnown(): KnownElements | undefined {
    return this.keepsElements ? new KnownElements() : undefined
  }
}
