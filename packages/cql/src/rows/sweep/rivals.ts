import { shortTextHash } from '@cassiopeia/protocol'
import type { Version } from '../hides'
import type { Entry } from '../row'

/** What an entry sets: the row's marker or a column as a number, and an element as a string. */
export type Subject = number | string

/** The entries of a row that have one subject. */
export interface Rivalry {
  /** The winner among the proven entries, and their number. */
  best: Version | undefined
  timestamp: bigint
  entries: number
  /** Whether a cell above the proof refers to the subject. */
  isReplaced: boolean
  /** Whether the winner has been judged. Entries that equal it and come later are hidden. */
  isClaimed: boolean
}

/** Holds the rivalries of a row. */
export interface Rivals {
  /** Returns the subject's rivalry, which it begins if necessary; undefined if it keeps none. */
  open(subject: Subject): Rivalry | undefined
  /** Makes a version the best of its rivalry. */
  lead(rivalry: Rivalry, version: Version): void
  /** 'alone' if only one entry has the subject; undefined if that is not known. */
  find(subject: Subject): Rivalry | 'alone' | undefined
}

/** The rivalries of a row whose cells are all in memory. */
export class AllRivals implements Rivals {
  private readonly rivalries = new Map<Subject, Rivalry>()

  open(subject: Subject): Rivalry {
    let rivalry = this.rivalries.get(subject)
    if (rivalry === undefined) {
      rivalry = newRivalry()
      this.rivalries.set(subject, rivalry)
    }
    return rivalry
  }

  lead(rivalry: Rivalry, version: Version): void {
    rivalry.best = version
  }

  find(subject: Subject): Rivalry | undefined {
    return this.rivalries.get(subject)
  }
}

/** About the memory of a rivalry, without its subject and value. */
const RIVALRY_BYTES = 300

/**
 * The rivalries of a row that does not fit into memory. Its cells are in the order of their shapes'
 * hashes, so the entries of one subject may lie anywhere. The row is read several times:
 *
 * 1. The first reading counts the subjects by their hashes, up to two. Most elements of a large
 *    collection have one entry, and need no rivalry.
 * 2. The next reading builds the rivalries of the other subjects whose hashes lie in a *window*.
 *    The window shrinks whenever its rivalries exceed their memory.
 * 3. The next reading judges the cells. If hashes remain above the window, step 2 continues there.
 */
export class WindowedRivals implements Rivals {
  /** Two bits for each hash: it has occurred, and it has occurred again. */
  private readonly counts: Uint8Array
  private readonly rivalries = new Map<Subject, Rivalry>()
  private isCounting = true
  private bytes = 0
  /** The window has the hashes from `from` to below `to`. */
  private from = 0
  private to = 0

  /** @param hashes A power of two, 4 or more. */
  constructor(
    private readonly hashes: number,
    private readonly bytesMax: number,
  ) {
    this.counts = new Uint8Array(hashes / 4)
  }

  /** Begins step 2. @returns false if all hashes have had their turn. */
  nextWindow(): boolean {
    this.isCounting = false
    this.rivalries.clear()
    this.bytes = 0
    this.from = this.to
    this.to = this.hashes
    return this.from < this.to
  }

  open(subject: Subject): Rivalry | undefined {
    const hash = this.hashOf(subject)
    if (this.isCounting) {
      this.counts[hash >>> 2]! |= (this.countOf(hash) === 0 ? 1 : 2) << ((hash & 3) * 2)
      return undefined
    }
    if (this.bytes > this.bytesMax) this.shrink()
    if (this.countOf(hash) < 2 || hash < this.from || hash >= this.to) return undefined
    let rivalry = this.rivalries.get(subject)
    if (rivalry === undefined) {
      rivalry = newRivalry()
      this.rivalries.set(subject, rivalry)
      this.bytes += bytesOf(subject, rivalry)
    }
    return rivalry
  }

  lead(rivalry: Rivalry, version: Version): void {
    this.bytes += valueBytesOf(version) - valueBytesOf(rivalry.best)
    if (version.kind === 'marker') rivalry.best = version
    else {
      // A view of the value or the path would keep its whole page in memory.
      const { column, value, expiry } = version
      rivalry.best = { kind: 'value', column, value: value && Buffer.from(value), expiry }
    }
  }

  find(subject: Subject): Rivalry | 'alone' | undefined {
    return this.countOf(this.hashOf(subject)) < 2 ? 'alone' : this.rivalries.get(subject)
  }

  /** The window only shrinks, so a rivalry that stays has seen all entries of its subject. */
  private shrink(): void {
    if (this.to - this.from === 1) return
    this.to = this.from + Math.ceil((this.to - this.from) / 2)
    for (const [subject, rivalry] of this.rivalries) {
      if (this.hashOf(subject) < this.to) continue
      this.rivalries.delete(subject)
      this.bytes -= bytesOf(subject, rivalry)
    }
  }

  private countOf(hash: number): number {
    return (this.counts[hash >>> 2]! >>> ((hash & 3) * 2)) & 3
  }

  /** FNV-1a, and a last multiplication that spreads short subjects over the high bits. */
  private hashOf(subject: Subject): number {
    const hash = shortTextHash(String(subject))
    return Math.imul(hash ^ (hash >>> 15), 0x9e3779b1) >>> (Math.clz32(this.hashes) + 1)
  }
}

function newRivalry(): Rivalry {
  return { best: undefined, timestamp: 0n, entries: 0, isReplaced: false, isClaimed: false }
}

function bytesOf(subject: Subject, { best }: Rivalry): number {
  const subjectBytes = typeof subject === 'string' ? subject.length : 0
  return RIVALRY_BYTES + subjectBytes + valueBytesOf(best)
}

function valueBytesOf(entry: Entry | undefined): number {
  return entry?.kind === 'value' || entry?.kind === 'element' ? (entry.value?.length ?? 0) : 0
}
