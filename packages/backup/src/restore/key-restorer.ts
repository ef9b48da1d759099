import type { Entry, StoredValue, WriteOptions } from '@cassiopeia/client'
import { abbreviate, CassioError, ValueKind, valueBytesMax } from '@cassiopeia/protocol'
import type { CollectionPart, KeyFacts } from '../contents/contents'
import { CollectionDigest } from '../copy/collection-digest'
import { digestOfKey, readEntry, StagedWrite } from '../copy/collection-pages'
import type { Change, Mode } from './changes'
import type { Destination } from './restored-keyspaces'
import { isSqlDeletion, isSqlKey } from './sql-deletions'
import type { Target } from './target'

interface Comparison {
  readonly change: Change
  /** Set if the key counts as missing, because it has only the mark of a deleted row. */
  readonly ifStamp?: string
}

/**
 * Restores single keys of one keyspace. A key that is as in the point is not written again, so it
 * keeps its stamp and wakes no watch. With `onlyMissing` the write itself has the condition: the
 * read before it only saves a round of Paxos.
 */
export class KeyRestorer {
  /** The options of a write without expiry. They keep a keyspace's time to live from applying. */
  private readonly plain: WriteOptions

  constructor(
    private readonly target: Target,
    private readonly destination: Pick<Destination, 'client' | 'fences'>,
    private readonly mode: Mode,
  ) {
    this.plain = Object.freeze({ ...target.request, ...expiryOf(undefined) })
  }

  /** Makes one attempt, which may be repeated. */
  async restore(saved: KeyFacts, value: StoredValue): Promise<Change> {
    const { target, mode } = this
    const { client, fences } = this.destination
    const { key, expiresAtMs, fence } = saved
    const { change, ifStamp } = await this.compare(saved, value)
    if (change === 'unchanged') return this.keepFence(saved)
    if (mode.isDry) {
      this.checkSize(key, value)
      return change
    }
    if (ifStamp !== undefined && (await this.replaceMark(saved, value, ifStamp))) return change
    const isPlain = expiresAtMs === undefined && !mode.onlyMissing
    const options = isPlain
      ? this.plain
      : { ...target.request, ...expiryOf(expiresAtMs), ifAbsent: mode.onlyMissing }
    const receipt = await (fence === undefined || fences === undefined
      ? client.set(key, value, options)
      : fences.set(key, value, { fence, stamp: saved.stamp }, options))
    return receipt.applied === false ? 'unchanged' : change
  }

  /** Builds a new generation page by page, which then replaces the key's value atomically. */
  async restorePages(saved: CollectionPart): Promise<Change> {
    const { target, mode } = this
    const { client } = this.destination
    const { request, retryPolicy } = target
    const change = mode.isBlind ? 'added' : await this.comparePages(saved)
    if (change === 'unchanged') return target.retried(() => this.keepFence(saved))
    if (mode.isDry) return change
    const staged = new StagedWrite(client.stage(saved.key), request, retryPolicy)
    try {
      for await (const page of saved.pages()) await staged.append(page)
      await target.retried(() => this.raiseFence(saved))
      const options = { ...expiryOf(saved.expiresAtMs), ifAbsent: mode.onlyMissing }
      return (await staged.commit(options)).superseded ? 'unchanged' : change
    } finally {
      await staged.abandon()
    }
  }

  private async compare({ key, expiresAtMs }: KeyFacts, value: StoredValue): Promise<Comparison> {
    const { client } = this.destination
    const { request } = this.target
    const { isBlind, onlyMissing } = this.mode
    if (isBlind) return { change: 'added' }
    if (onlyMissing && !isSqlKey(key)) {
      return { change: (await client.has(key, request)) ? 'unchanged' : 'added' }
    }
    const found = await readEntry(client, key, request).catch(ifDamaged)
    if (found === undefined) return { change: 'added' }
    const entry = typeof found === 'object' ? found : undefined
    if (entry && isSame(entry, value, expiresAtMs)) return { change: 'unchanged' }
    if (!onlyMissing) return { change: 'changed' }
    return entry && isSqlDeletion(entry)
      ? { change: 'added', ifStamp: entry.stamp }
      : { change: 'unchanged' }
  }

  private async comparePages(saved: CollectionPart): Promise<Change> {
    const { target } = this
    const { client } = this.destination
    const { request, retryPolicy } = target
    const { key, expiresAtMs } = saved
    const exists = await target.retried(() => client.has(key, request)).catch(ifDamaged)
    if (exists === false) return 'added'
    if (this.mode.onlyMissing) return 'unchanged'
    const found = await digestOfKey(client, key, request, retryPolicy).catch(ifDamaged)
    if (typeof found !== 'object' || found.expiresAtMs !== expiresAtMs) return 'changed'
    const digest = new CollectionDigest()
    for await (const page of saved.pages()) digest.add(page.bytes)
    return digest.equals(found.digest) ? 'unchanged' : 'changed'
  }

  /** @returns false if the mark has expired, or a writer has replaced it. */
  private async replaceMark(saved: KeyFacts, value: StoredValue, ifStamp: string) {
    const { client } = this.destination
    const { request } = this.target
    const options = { ...request, ...expiryOf(saved.expiresAtMs), ifStamp }
    if ((await client.set(saved.key, value, options)).applied === false) return false
    await this.raiseFence(saved)
    return true
  }

  /** A key may have the saved value, and have lost its fence to a plain write. */
  private async keepFence(saved: KeyFacts): Promise<'unchanged'> {
    if (!this.mode.isDry && !this.mode.onlyMissing) await this.raiseFence(saved)
    return 'unchanged'
  }

  private async raiseFence(saved: KeyFacts): Promise<void> {
    const { key, fence } = saved
    if (fence === undefined) return
    await this.destination.fences?.raise(key, { fence, stamp: saved.stamp }, this.target.request)
  }

  private checkSize(key: Buffer, { kind, bytes }: StoredValue): void {
    const limit = valueBytesMax(ValueKind[kind], this.target.control.valueBytesMax)
    if (bytes.length <= limit) return
    const message =
      `the value of ${abbreviate(key.toString())} has ${bytes.length} bytes, ` +
      `and this cluster takes ${limit}`
    const advice = 'Start its nodes with the --value-bytes-max of the cluster that was backed up.'
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', message, { advice })
  }
}

function expiryOf(expiresAtMs: number | undefined): Pick<WriteOptions, 'ttlMs' | 'expiresAtMs'> {
  return expiresAtMs === undefined ? { ttlMs: Number.POSITIVE_INFINITY } : { expiresAtMs }
}

function isSame(found: Entry, { kind, bytes }: StoredValue, expiresAtMs?: number): boolean {
  const value = found.value as StoredValue
  return value.kind === kind && found.expiresAtMs === expiresAtMs && value.bytes.equals(bytes)
}

/** A collection that has lost elements cannot be read, and is what a restore is needed for. */
function ifDamaged(error: unknown): 'damaged' {
  if ((error as CassioError).code === 'CASSIO_CORRUPT') return 'damaged'
  throw error
}
