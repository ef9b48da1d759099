import type { Entry, StoredValue, WriteOptions, WriteReceipt } from '@cassiopeia/client'
import {
  abbreviate,
  beginsWith,
  CassioError,
  isDeletedRow,
  type SerialCondition,
  SQL_KEY_PREFIX,
  SQL_SCHEMA_KEY,
  ValueKind,
  valueBytesMax,
} from '@cassiopeia/protocol'
import type { CollectionPart, KeyFacts } from '../contents/contents'
import { CollectionDigest } from '../copy/collection-digest'
import { digestOfKey, readEntry, StagedWrite } from '../copy/collection-pages'
import type { Change, Mode } from './changes'
import type { Destination } from './restored-keyspaces'
import type { Target } from './target'

/** The result of restoring a key. 'held': a lease holds the key, so it stays as it is. */
export type KeyOutcome = Change | 'held'

/** How many times a large collection is uploaded at most, if its key keeps changing meanwhile. */
const STAGINGS_MAX = 3

interface Comparison {
  readonly change: Change
  /** The value's stamp, if the value only marks a deleted SQL row. Such a key counts as missing. */
  readonly ifStamp?: string
}

/**
 * Restores individual keys of one keyspace. A key that equals the backup is not written again, so
 * it keeps its stamp and wakes no watch. With `onlyMissing`, the write is conditional on the key
 * being absent. The key is read first anyway, which saves a round of Paxos if it exists. All other
 * changes go through the `LeaseGuard`, which skips the keys that a lease holds.
 */
export class KeyRestorer {
  /** The options of a write without expiry. They override the keyspace's time to live. */
  private readonly plain: WriteOptions

  constructor(
    private readonly target: Target,
    private readonly destination: Pick<Destination, 'client' | 'fences' | 'guard'>,
    private readonly mode: Mode,
    /** Called if `onlyMissing` keeps an SQL schema that differs from the backup's. */
    private readonly onOtherSchema: () => void,
  ) {
    this.plain = Object.freeze({ ...target.request, ...expiryOf(undefined) })
  }

  /** Makes one attempt, which may be repeated. */
  async restore(saved: KeyFacts, value: StoredValue): Promise<KeyOutcome> {
    const { mode } = this
    const { change, ifStamp } = await this.compare(saved, value)
    if (change === 'unchanged') return this.keepFence(saved)
    if (mode.isDry) {
      this.checkSize(saved.key, value)
      return this.planned(saved, change)
    }
    if (!mode.onlyMissing) return (await this.overwrite(saved, value)) ? change : 'held'
    if (ifStamp !== undefined && (await this.replaceMark(saved, value, ifStamp))) return change
    const receipt = await this.set(saved, value, { ...this.optionsOf(saved), ifAbsent: true })
    return receipt.applied === false ? 'unchanged' : change
  }

  /** Stages a large collection page by page, and then replaces the key's value atomically. */
  async restorePages(saved: CollectionPart): Promise<KeyOutcome> {
    const { target, mode } = this
    const change = mode.isBlind ? 'added' : await this.comparePages(saved)
    if (change === 'unchanged') return target.retried(() => this.keepFence(saved))
    if (mode.isDry) return target.retried(() => this.planned(saved, change))
    for (let stagings = 0; stagings < STAGINGS_MAX; stagings += 1) {
      const outcome = await this.stage(saved)
      if (outcome !== 'superseded') return outcome === 'held' ? outcome : change
      if (mode.onlyMissing) return 'unchanged'
    }
    const message = `other clients keep changing the key ${abbreviate(saved.key.toString())}`
    const advice = 'Stop its writers, and repeat the command.'
    throw new CassioError('CASSIO_REFUSED', message, { advice })
  }

  /** Uploads and commits the pages. 'superseded': another client has written the key meanwhile. */
  private async stage(saved: CollectionPart): Promise<'committed' | 'superseded' | 'held'> {
    const { target } = this
    const { client, guard } = this.destination
    const { onlyMissing } = this.mode
    const staged = new StagedWrite(client.stage(saved.key), target.request, target.retryPolicy)
    try {
      for await (const page of saved.pages()) await staged.append(page)
      await target.retried(() => this.raiseFence(saved))
      const found = onlyMissing ? undefined : await target.retried(() => guard.inspect(saved.key))
      if (found?.isLeased === true) return 'held'
      const condition = { ifAbsent: onlyMissing, unlessNewerThan: found?.stamp }
      const { superseded } = await staged.commit({ ...expiryOf(saved.expiresAtMs), ...condition })
      return superseded ? 'superseded' : 'committed'
    } finally {
      await staged.abandon()
    }
  }

  private async planned({ key }: KeyFacts, change: Change): Promise<KeyOutcome> {
    return !this.mode.onlyMissing && (await this.destination.guard.isLeased(key)) ? 'held' : change
  }

  /** @returns false if a lease holds the key. */
  private overwrite(saved: KeyFacts, value: StoredValue): Promise<boolean> {
    const { client, fences, guard } = this.destination
    const options = this.optionsOf(saved)
    const isPlain = saved.fence === undefined || fences === undefined
    return guard.change(saved.key, {
      early: isPlain
        ? (stamp) => client.set(saved.key, value, { ...options, ...stamp })
        : undefined,
      atomic: (when) => this.setAtomically(saved, value, when),
    })
  }

  private set(saved: KeyFacts, value: StoredValue, options: WriteOptions): Promise<WriteReceipt> {
    const { client, fences } = this.destination
    const { key, fence } = saved
    return fence === undefined || fences === undefined
      ? client.set(key, value, options)
      : fences.set(key, value, { fence, stamp: saved.stamp }, options)
  }

  /** Like `set`, but conditional. If the key has a higher fencing token, that token stays. */
  private async setAtomically(saved: KeyFacts, stored: StoredValue, when: SerialCondition) {
    const { fences, guard } = this.destination
    const { key, fence, expiresAtMs = 0 } = saved
    const lasting = expiresAtMs === 0 && { ttlMs: Number.POSITIVE_INFINITY }
    const kind = ValueKind[stored.kind]
    const value = { bytes: stored.bytes, kind, expiryMs: expiresAtMs, ...lasting }
    const set = (condition: SerialCondition) =>
      guard.run(key, { do: 'set', value, when: condition })
    if (fence === undefined || fences === undefined) return set(when)
    const token = await fences.tokenOf({ fence, stamp: saved.stamp })
    return set({ ...when, fence: token }).catch((error: CassioError) => {
      if (error.code !== 'CASSIO_FENCED') throw error
      return set(when)
    })
  }

  private optionsOf({ expiresAtMs }: KeyFacts): WriteOptions {
    return expiresAtMs === undefined ? this.plain : { ...this.target.request, expiresAtMs }
  }

  private async compare({ key, expiresAtMs }: KeyFacts, value: StoredValue): Promise<Comparison> {
    const { client } = this.destination
    const { request } = this.target
    const { isBlind, onlyMissing } = this.mode
    if (isBlind) return { change: 'added' }
    if (onlyMissing && !beginsWith(key, 0, key.length, SQL_KEY_PREFIX)) {
      return { change: (await client.has(key, request)) ? 'unchanged' : 'added' }
    }
    const found = await readEntry(client, key, request).catch(ifDamaged)
    if (found === undefined) return { change: 'added' }
    const entry = typeof found === 'object' ? found : undefined
    if (entry && isSame(entry, value, expiresAtMs)) return { change: 'unchanged' }
    if (!onlyMissing) return { change: 'changed' }
    if (key.equals(SQL_SCHEMA_KEY)) this.onOtherSchema()
    if (entry === undefined) return { change: 'unchanged' }
    const { kind, bytes } = entry.value as StoredValue
    return isDeletedRow(key, { kind: ValueKind[kind], bytes, expiryMs: entry.expiresAtMs ?? 0 })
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

  /** Overwrites the mark of a deleted SQL row. @returns false if the mark is no longer there. */
  private async replaceMark(saved: KeyFacts, value: StoredValue, ifStamp: string) {
    const { client } = this.destination
    const { request } = this.target
    const options = { ...request, ...expiryOf(saved.expiresAtMs), ifStamp }
    if ((await client.set(saved.key, value, options)).applied === false) return false
    await this.raiseFence(saved)
    return true
  }

  /** Restores the fencing token of an unchanged key. A plain write may have dropped it. */
  private async keepFence(saved: KeyFacts): Promise<'unchanged'> {
    if (!this.mode.isDry && !this.mode.onlyMissing) await this.raiseFence(saved)
    return 'unchanged'
  }

  /** Raises the key's fencing token. Skips a key that a lease holds, as the lease would lose it. */
  private async raiseFence({ key, fence, stamp }: KeyFacts): Promise<void> {
    const { fences, guard } = this.destination
    if (fence === undefined || fences === undefined) return
    const saved = { fence, stamp }
    await guard.change(key, {
      early: undefined,
      atomic: async (when) =>
        guard.run(key, { do: 'fence', fence: await fences.tokenOf(saved), when }),
    })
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

/** For `catch`. A damaged collection cannot be read, but the restore must go on and repair it. */
function ifDamaged(error: unknown): 'damaged' {
  if ((error as CassioError).code === 'CASSIO_CORRUPT') return 'damaged'
  throw error
}
