import type { ElementChange, Header } from '@cassiopeia/collections'
import { cellBytesOf, type Generation } from '@cassiopeia/collections'
import { sleep, type Timer, type Timers } from '@cassiopeia/env'
import { type CassioError, ConsistencyLevel, KeyMap, type StampText } from '@cassiopeia/protocol'
import type { PartitionAccess } from '../replica/slice'
import type { GenerationMemory } from './generation-memory'

export interface ElementWriterParts {
  readonly memory: GenerationMemory
  readonly partitions: () => PartitionAccess
  readonly partitionOf: (generation: Generation) => number
  /**
   * Creates the first cell of a generation (one life of a collection), unless it exists. That cell
   * names the collection's key.
   * @throws CassioError.
   */
  readonly createFirstCell: (
    generation: Generation,
    key: Buffer,
    untilMs: number,
  ) => Promise<unknown>
  /** Drops written changes from a header, or restamps changes that a repair cutoff refused. */
  readonly shorten: (key: Buffer, untilMs: number) => Promise<unknown>
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly limits: WriterLimits
}

export interface WriterLimits {
  /** The most bytes of cells in one mutation (a write of several cells). */
  readonly mutationBytes: number
  /** Commands on a key wait while more than this many bytes of its changes are being written. */
  readonly waitingBytes: number
  /** The most bytes of changes that stay listed in an idle key's header once they are written. */
  readonly restingBytes: number
}

const MUTATION_MS = 5_000
/** After this many failures, the changes are left to the key's next atomic operation. */
const ATTEMPTS_MAX = 3
const RETRY_MS = 200
/** A key is idle if no header has been decided for this long. */
const IDLE_MS = 100
/**
 * Limits the set of generations whose writes were refused (`ElementWriter.refused`). Forgetting a
 * refusal is harmless, because changes that stay listed for long get new stamps anyway.
 */
const REFUSED_MAX = 1_024

interface Backlog {
  /** The latest decided header. */
  header: Header
  writing: Promise<void> | undefined
  resting: Timer | undefined
}

/**
 * The header of a large collection lists the latest changes of its elements. Once Paxos has decided
 * a header, this class writes those changes as plain cells at QUORUM (rule 2 in `headers.ts`). It
 * works on one header per key at a time. If several headers are decided meanwhile, it continues
 * with the latest.
 *
 * No client waits for this, and nothing is lost if it fails: the header goes on listing the changes
 * until some node has seen them written.
 */
export class ElementWriter {
  /** The number of keys whose cells are being written, or whose header is being shortened. */
  size = 0
  /** By the key's bytes as latin1. */
  private readonly backlogs = new KeyMap<Backlog>()
  /** The ids of generations whose last mutation was refused because of a repair cutoff. */
  private readonly refused = new Set<string>()
  private closed = false

  constructor(private readonly parts: ElementWriterParts) {}

  /** @param header Must be decided by Paxos: cells that were written cannot be taken back. */
  write(key: Buffer, name: string, header: Header): void {
    if (this.closed) return
    const backlog = this.backlogs.get(name) ?? { header, writing: undefined, resting: undefined }
    this.backlogs.set(name, backlog)
    backlog.header = header
    backlog.resting?.cancel()
    backlog.writing ??= this.work(key, name, backlog)
  }

  isWriting(name: string): boolean {
    return this.backlogs.get(name)?.writing !== undefined
  }

  isRefused({ id }: Generation): boolean {
    return this.refused.has(id)
  }

  /** Returns a promise (never rejected) while a long list of changes to the key is written. */
  whenShort(name: string): Promise<void> | undefined {
    const backlog = this.backlogs.size === 0 ? undefined : this.backlogs.get(name)
    const isLong =
      backlog !== undefined && backlog.header.listedBytes > this.parts.limits.waitingBytes
    return isLong ? backlog.writing : undefined
  }

  close(): void {
    this.closed = true
    for (const { resting } of this.backlogs.values()) resting?.cancel()
  }

  private async work(key: Buffer, name: string, backlog: Backlog): Promise<void> {
    const { timers, limits } = this.parts
    this.size += 1
    let header: Header
    let isSettled: boolean
    do {
      header = backlog.header
      isSettled = await this.tryWriting(key, header)
    } while (backlog.header !== header && !this.closed)
    this.size -= 1
    backlog.writing = undefined
    if (isSettled && !this.closed && header.listedBytes > limits.restingBytes) {
      backlog.resting = timers.after(IDLE_MS, () => void this.shorten(key, name))
    } else this.backlogs.delete(name)
  }

  private async shorten(key: Buffer, name: string): Promise<void> {
    this.backlogs.delete(name)
    this.size += 1
    await this.parts.shorten(key, this.parts.time.refresh() + MUTATION_MS).catch(() => {})
    this.size -= 1
  }

  /** @returns true if the changes are written or need new stamps; false after other failures. */
  private async tryWriting(key: Buffer, header: Header): Promise<boolean> {
    const { refused } = this
    const { id } = header.fields.generation
    for (let attempts = 1; !this.closed; attempts += 1) {
      try {
        await this.writeChanges(key, header)
        refused.delete(id)
        return true
      } catch (error) {
        if ((error as CassioError).code === 'CASSIO_STAMP_OLD') {
          if (refused.size === REFUSED_MAX) refused.clear()
          refused.add(id)
          return true
        }
        if (attempts === ATTEMPTS_MAX || this.closed) break
        await sleep(this.parts.timers, RETRY_MS)
      }
    }
    return false
  }

  /** @throws CassioError. */
  private async writeChanges(key: Buffer, header: Header): Promise<void> {
    const { memory, partitions, time, limits } = this.parts
    const { generation, latest, written } = header.fields
    const from: StampText = memory.writtenOf(header)
    if (from >= latest) return
    if (header.isNew && from === written) {
      await this.parts.createFirstCell(generation, key, time.refresh() + MUTATION_MS)
    }
    const changes = header.changes.all().filter(({ stamp }) => stamp > from)
    const partition = this.parts.partitionOf(generation)
    for (const mutation of mutationsOf(changes, limits.mutationBytes)) {
      const cells = mutation.map((change) => generation.cellOf(change))
      const deadlineMs = time.refresh() + MUTATION_MS
      await partitions().mutate(partition, cells, ConsistencyLevel.QUORUM, deadlineMs)
    }
    memory.onWritten(header, from, changes)
  }
}

function* mutationsOf(
  changes: readonly ElementChange[],
  bytesMax: number,
): Generator<readonly ElementChange[]> {
  let [from, bytes] = [0, 0]
  for (let i = 0; i < changes.length; i += 1) {
    const size = cellBytesOf(changes[i]!.name, changes[i]!.value)
    if (i > from && bytes + size > bytesMax) {
      yield changes.slice(from, i)
      ;[from, bytes] = [i, 0]
    }
    bytes += size
  }
  if (from < changes.length) yield changes.slice(from)
}
