import type { Element, Generation, NameRange } from '@cassiopeia/collections'
import { type ConsistencyCode, invariant, KeyMap } from '@cassiopeia/protocol'
import type { PartitionAccess, SliceAnswer, SliceRange } from '../replica/slice'
import { KeptReads } from './kept-reads'
import { KnownElements, type StoredPage } from './known-elements'
import { elementsIn, nameIn, type OwnCells, valueIn } from './own-cells'

/** Where to read the element cells of one large collection, which `generation` identifies. */
export interface CellSource {
  readonly generation: Generation
  readonly partition: number
  readonly partitions: PartitionAccess
  readonly level: ConsistencyCode
  /** This node's replica, the source of guessed elements. Undefined if absent or unused. */
  readonly own: OwnCells | undefined
  /** Whether the level is met by this node's replica alone. */
  readonly isOwnEnough: () => boolean
  /** Called with each cell that a result depends on, tombstones included. */
  readonly onCell?: ((cell: Buffer) => void) | undefined
  /** Called when a read from the replicas has added to the cache (`KnownElements`). */
  readonly onLoaded?: () => void
}

interface RangeGuess {
  readonly range: NameRange
  readonly limit: number
  readonly page: StoredPage
}

const EMPTY: StoredPage = { elements: [], isComplete: true }
/** Limits of a slice (one read from the replicas): keys, ranges, and cells per range. */
const SLICE_KEYS_MAX = 1_024
const SLICE_RANGES_MAX = 128
const SLICE_CELLS_MAX = 4_096
/** Extra cells to read if the cache is shared, for the next pops from a queue. */
const READ_AHEAD_CELLS = 32

/**
 * Reads the elements of one large collection synchronously, because commands and scripts cannot
 * wait. It answers from `KnownElements` if it can. Otherwise it guesses: it returns what this
 * node's replica has, or nothing. Afterwards `confirm` reads all guessed cells from the replicas
 * together. If a guess was wrong, the command must run again.
 */
export class ElementReader {
  /** A cache that `OpenCollection` fills. It may contain guesses, so `forget` clears it too. */
  readonly kept = new KeptReads()
  private readonly guessed = new KeyMap<Buffer | undefined>()
  private guessedRanges: RangeGuess[] = []
  private readonly isShared: boolean

  /** @param known A cache of elements that is shared with other operations. */
  constructor(
    readonly source: CellSource,
    private known?: KnownElements,
  ) {
    this.isShared = known !== undefined
  }

  get hasGuessed(): boolean {
    return this.guessed.size > 0 || this.guessedRanges.length > 0
  }

  get(name: string): Buffer | undefined {
    const known = this.known?.get(name)
    if (known !== undefined) return known === null ? undefined : Buffer.from(known, 'latin1')
    // Two guesses of one element must agree, because only one is checked.
    if (this.guessed.has(name)) return this.guessed.get(name)
    const { own, partition, generation, isOwnEnough, onCell } = this.source
    const cell = own?.get(partition, generation.keyOf(name))
    const value = valueIn(cell)
    if (cell === undefined || !isOwnEnough()) this.guessed.set(name, value)
    else if (cell !== null) onCell?.(cell)
    return value
  }

  /** Returns up to `limit` elements. The range must not be empty. */
  page(range: NameRange, limit: number): StoredPage {
    const known = this.known?.page(range, limit)
    if (known !== undefined) return known
    const { own, partition, isOwnEnough, onCell } = this.source
    const isEnough = isOwnEnough()
    const found = own?.page(partition, this.keysOf(range, limit), isEnough && onCell !== undefined)
    const page = found && { elements: elementsIn(found.cells), isComplete: found.isComplete }
    const isUsable = page !== undefined && (page.isComplete || page.elements.length > 0)
    if (!isUsable || !isEnough)
      this.guessedRanges.push({ range, limit, page: isUsable ? page : EMPTY })
    else if (onCell !== undefined) for (const cell of found!.cells) onCell(cell)
    return isUsable ? page : EMPTY
  }

  /**
   * Reads the guessed cells from the replicas, and forgets the guesses.
   * @param onSlice Called when a slice has been answered. Many or large guesses take several.
   * @returns whether all guesses were right. @throws CassioError like all reads.
   */
  async confirm(deadlineMs: number, onSlice?: () => unknown): Promise<boolean> {
    const known = this.known ?? new KnownElements()
    this.known = known
    const guessed = [...this.guessed]
    const { guessedRanges } = this
    this.forget()
    let names = guessed.map(([name]) => name)
    let unchecked: readonly RangeGuess[] = guessedRanges
    for (let slices = 0; ; slices += 1) {
      names = names.filter((name) => known.get(name) === undefined)
      unchecked = unchecked.filter((guess) => truthOf(known, guess) === undefined)
      if (names.length + unchecked.length === 0) break
      const ranges = names.length > SLICE_KEYS_MAX ? [] : this.rangesFor(unchecked, slices)
      await this.load(known, names.slice(0, SLICE_KEYS_MAX), ranges, deadlineMs)
      this.source.onLoaded?.()
      onSlice?.()
    }
    return (
      guessed.every(([name, value]) => known.get(name) === (value?.toString('latin1') ?? null)) &&
      guessedRanges.every((guess) => isRight(guess.page, truthOf(known, guess)))
    )
  }

  forget(): void {
    this.guessed.clear()
    this.guessedRanges = []
    this.kept.clear()
  }

  /**
   * Returns the ranges for the next slice, with the number of cells to ask of each. The first slice
   * merges ranges that have the same end, as a series of pops produces them. Each further slice
   * asks for more cells, to get past tombstones.
   */
  private rangesFor(unchecked: readonly RangeGuess[], slices: number): Map<NameRange, number> {
    const byEnd = new KeyMap<[NameRange, number]>()
    for (const { range, limit } of unchecked) {
      const rest = this.known!.unknownPartOf(range)
      if (rest === undefined) continue
      const { lower, upper, isReverse } = rest
      const end = slices > 0 ? `${byEnd.size}` : isReverse ? `<${lower}` : `>${upper}`
      const [other, cells] = byEnd.get(end) ?? [rest, this.isShared ? READ_AHEAD_CELLS : 0]
      const first = (isReverse ? upper > other.upper : lower < other.lower) ? rest : other
      byEnd.set(end, [first, Math.min(SLICE_CELLS_MAX, cells + limit * 8 ** Math.min(slices, 4))])
      if (byEnd.size === SLICE_RANGES_MAX) break
    }
    return new Map(byEnd.values())
  }

  private load(
    known: KnownElements,
    names: readonly string[],
    wanted: Iterable<[NameRange, number]>,
    deadlineMs: number,
  ): Promise<void> {
    const { partitions, partition, generation, level, onCell } = this.source
    const ranges = [...wanted]
    const slice = {
      partition,
      keys: names.map((name) => generation.keyOf(name)),
      ranges: ranges.map(([range, cellsMax]) => this.keysOf(range, cellsMax)),
    }
    const keep = ({ cells, pages }: SliceAnswer) => {
      invariant(cells.length + pages.length > 0, 'a slice answers some of what it was asked')
      cells.forEach((cell, i) => {
        known.set(names[i]!, valueIn(cell))
        if (cell !== undefined) onCell?.(cell)
      })
      pages.forEach(({ cells, isComplete }, i) => {
        const [{ lower, upper, isReverse }] = ranges[i]!
        if (isComplete) known.clear(lower, upper)
        else if (isReverse) known.clear(nameIn(cells.at(-1)!), upper)
        else known.clear(lower, `${nameIn(cells.at(-1)!)}\0`)
        for (const cell of cells) {
          known.set(nameIn(cell), valueIn(cell))
          onCell?.(cell)
        }
      })
    }
    return known.load(() => partitions.slice(slice, level, deadlineMs), keep)
  }

  private keysOf({ lower, upper, isReverse }: NameRange, cellsMax: number): SliceRange {
    const { generation } = this.source
    return { lower: generation.keyOf(lower), upper: generation.keyOf(upper), isReverse, cellsMax }
  }
}

/**
 * Returns the true elements of a guessed range, as many as are needed to judge the guess: as many
 * as were guessed, and one more if the guess says that there are no more. Returns undefined if they
 * are not known yet.
 */
function truthOf(known: KnownElements, { range, page }: RangeGuess): Element[] | undefined {
  const wanted = page.elements.length + Number(page.isComplete)
  const elements: Element[] = []
  for (let rest = range; rest.lower < rest.upper; ) {
    const found = known.page(rest, wanted - elements.length)
    if (found === undefined) return undefined
    elements.push(...found.elements)
    if (found.isComplete || elements.length === wanted) break
    rest = rangeBeyond(rest, elements.at(-1)!.name.toString('latin1'))
  }
  return elements
}

function isRight({ elements }: StoredPage, truth: readonly Element[] | undefined): boolean {
  const isSame = ({ name, value }: Element, i: number) =>
    name.equals(truth![i]!.name) && value.equals(truth![i]!.value)
  return truth?.length === elements.length && elements.every(isSame)
}

/** Returns the part of a range that comes after a name, in its direction. */
export function rangeBeyond({ lower, upper, isReverse }: NameRange, name: string): NameRange {
  return isReverse ? { lower, upper: name, isReverse } : { lower: `${name}\0`, upper, isReverse }
}
