import type { CassioClient, Entry, StoredValue, Transaction } from '@cassiopeia/client'
import { ConcurrencyLimit } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { HttpError } from '../http/exchange'
import { LASTING } from '../lasting'
import { type Change, type Effect, LockRule } from './lock-rule'
import {
  contendersKey,
  delayKey,
  type HiddenHolder,
  holderKey,
  type KeyRecord,
  parseHiddenHolder,
  parseKeyRecord,
  parseSession,
  recordKey,
  sessionKey,
} from './records'
import { CALL_MS, CHANGE_MS, type LockPorts, retrying } from './retry'

/** A requested change. For an 'acquire', `changeOf` adds the terms of the session. */
export type Wanted =
  | Exclude<Change, { do: 'acquire' }>
  | { readonly do: 'acquire'; readonly flags: string; readonly session: string }

/** A key's value and its lock record, as they were at one moment. */
export interface Found {
  readonly entry: Entry<StoredValue>
  readonly record: KeyRecord | undefined
}

const READ = { consistency: 'QUORUM', timeoutMs: CALL_MS } as const
/** The most changes of one key that may be queued in an agent. */
const WAITING_MAX = 1_000
/** The most sessions that may contend for one semaphore. Listing it reads one key per session. */
const CONTENDERS_MAX = 1_000

/** Reads and changes keys and their lock records. `lock-rule.ts` explains why this is safe. */
export class LockStore {
  private readonly queues = new Map<string, { limit: ConcurrencyLimit; length: number }>()

  constructor(
    private readonly client: Pick<CassioClient, 'transaction' | 'get' | 'getEntry'>,
    private readonly ports: LockPorts,
  ) {}

  /**
   * Reads a key and its lock record linearizably, without taking locks. Each change of a record
   * also writes the value. So if the value has the same stamp before and after the record is read,
   * the two belong together. Also frees the key if its holder's session has ended.
   * @param untilMs The deadline for all attempts, on the monotonic clock.
   */
  read(key: string, untilMs: number): Promise<Found | undefined> {
    return retrying(this.ports, untilMs, async () => {
      const entry = await this.entryOf(key)
      if (entry === undefined) return undefined
      const record = parseKeyRecord(await this.getIfAllowed(recordKey(key)))
      const session = record?.holder?.session
      if (session !== undefined && !(await this.client.get(sessionKey(session), READ))) {
        const isFreed = await this.change(key, { do: 'reap' }).then(() => true, unlessForbidden)
        if (!isFreed) return { entry, record: { ...record!, holder: undefined } }
      } else if ((await this.entryOf(key))?.stamp === entry.stamp) return { entry, record }
      throw new CassioError('CASSIO_TIMEOUT', `${key} changed each time that it was read`)
    })
  }

  /** Lists the contenders of the semaphore in `folder`: sessions that hold FOLDER/SESSION. */
  async contenders(folder: string, untilMs: number): Promise<string[]> {
    const read = () => this.getIfAllowed(contendersKey(folder))
    return listOf(await retrying(this.ports, untilMs, read))
  }

  /**
   * @param value The new value, for changes that write one.
   * @returns whether the change was made.
   * @throws HttpError 500 for a session that does not exist. After errors of the cluster the change
   * may have been made.
   */
  async change(key: string, wanted: Wanted, value?: string | Buffer): Promise<boolean> {
    const untilMs = this.ports.clock.monotonicMs() + CHANGE_MS
    // Concurrent transactions of one client see each other's uncommitted changes, but `entryOf`
    // does not. `commit` mixes both kinds of read, so the changes of a key must run one at a time.
    const queue = this.queues.get(key) ?? { limit: new ConcurrencyLimit(1), length: 0 }
    if (queue.length >= WAITING_MAX) {
      throw new CassioError('CASSIO_REFUSED', `${WAITING_MAX} changes of this key are waiting`)
    }
    this.queues.set(key, queue)
    queue.length += 1
    try {
      return await queue.limit.run(() => this.commit(key, wanted, value, untilMs))
    } finally {
      queue.length -= 1
      if (queue.length === 0) this.queues.delete(key)
    }
  }

  private async commit(key: string, wanted: Wanted, value: unknown, untilMs: number) {
    const changeId = this.ports.random.bytes(8).toString('hex')
    /**
     * `tried` has the stamp that the last attempt tried to replace. If the outcome of that
     * attempt's commit is unknown, `inDoubt` keeps the stamp.
     */
    let tried: { readonly stamp: string | undefined } | undefined
    let inDoubt: typeof tried
    const body = async (t: Transaction): Promise<boolean | 'again'> => {
      tried = undefined
      const [, stored] = await Promise.all([t.get(key), t.get(recordKey(key))])
      const [entry, hidden] = await Promise.all([
        // The commit validates `t.get(key)`, which also proves that this entry is current.
        this.entryOf(key),
        t.get(holderKey(key)).then(parseHiddenHolder),
      ])
      const [stamp, record] = [entry?.stamp, parseKeyRecord(stored)]
      if (record?.change === changeId) return true
      if (inDoubt !== undefined && inDoubt.stamp !== stamp) {
        if (wanted.do === 'delete' && stamp === undefined) return true
        // Acquire and release are safe to repeat. A repeated put or delete could undo a later
        // write.
        if (wanted.do === 'put' || wanted.do === 'delete') {
          throw new HttpError(500, 'the cluster did not answer, and the write may have been made')
        }
      }
      const holder = record?.holder?.session
      const [change, isHolderAlive, shownDelay] = await Promise.all([
        changeOf(t, wanted),
        holder !== undefined && t.get(sessionKey(holder)).then(Boolean),
        wanted.do === 'acquire' ? t.get(delayKey(key)) : undefined,
      ])
      const delay = shownDelay ?? (hidden?.isOusted && hidden.session)
      const hiddenHolder = hidden?.isOusted ? undefined : hidden
      const isOwnDelay = wanted.do === 'acquire' && delay === wanted.session
      const isDelayed = delay !== undefined && !isOwnDelay
      const state = { stamp, record, hiddenHolder, isHolderAlive, isDelayed }
      const effect = LockRule.decide(state, change)
      if (effect === undefined) return false
      const by = effect.isReap ? `${changeId}-reap` : changeId
      await apply(t, key, { entry, record }, effect, value, by)
      hideHolder(t, key, hidden, effect)
      if (effect.isReap) return wanted.do === 'reap' || 'again'
      if (isOwnDelay) t.del(delayKey(key))
      tried = { stamp }
      return true
    }
    const attempt = async (): Promise<boolean> => {
      if (this.ports.clock.monotonicMs() > untilMs) {
        throw new CassioError('CASSIO_TIMEOUT', `the cluster did not take the change of ${key}`)
      }
      const result = await this.client.transaction(body, { timeoutMs: CALL_MS }).catch((error) => {
        if ((error as CassioError).applied === 'unknown') inDoubt ??= tried
        throw error
      })
      return result === 'again' ? attempt() : result
    }
    return retrying(this.ports, untilMs, attempt)
  }

  private entryOf(key: string): Promise<Entry<StoredValue> | undefined> {
    return this.client.getEntry<StoredValue>(key, { ...READ, valueEncoding: 'stored' })
  }

  private getIfAllowed(key: string): Promise<unknown> {
    return this.client.get(key, READ).catch(unlessForbidden)
  }
}

/** Swallows CASSIO_FORBIDDEN: without grants for lock records, plain keys must still work. */
export function unlessForbidden(error: CassioError): undefined {
  if (error.code === 'CASSIO_FORBIDDEN') return undefined
  throw error
}

async function changeOf(t: Transaction, wanted: Wanted): Promise<Change> {
  if (wanted.do !== 'acquire') return wanted
  const { session, flags } = wanted
  const terms = parseSession(await t.get(sessionKey(session)))
  if (terms === undefined) throw new HttpError(500, `invalid session "${session}"`)
  const { behavior, lockDelayMs } = terms
  return { do: 'acquire', flags, holder: { session, behavior, lockDelayMs } }
}

async function apply(
  t: Transaction,
  key: string,
  { entry, record: before }: { entry: Found['entry'] | undefined; record: Found['record'] },
  { value: fate, record, ousted }: Effect,
  value: unknown,
  change: string,
): Promise<void> {
  if (fate === 'write') t.set(key, value, record?.holder ? LASTING : {})
  else if (fate === 'keep') {
    const { value: kept, expiresAtMs } = entry!
    t.set(key, kept, expiresAtMs === undefined ? LASTING : { expiresAtMs })
  } else if (fate === 'delete' && entry !== undefined) t.del(key)
  if (record !== undefined) t.set(recordKey(key), { ...record, change }, LASTING)
  else if (before !== undefined) t.del(recordKey(key))
  if (ousted?.lockDelayMs) t.set(delayKey(key), ousted.session, { ttlMs: ousted.lockDelayMs })

  const folder = key.slice(0, key.lastIndexOf('/') + 1)
  const id = key.slice(folder.length)
  const contends = record?.holder?.session === id
  if (contends === ((before?.holder ?? ousted)?.session === id)) return
  const others = listOf(await t.get(contendersKey(folder))).filter((each) => each !== id)
  if (contends && others.length >= CONTENDERS_MAX) {
    throw new HttpError(429, `a semaphore has at most ${CONTENDERS_MAX} contenders`)
  }
  if (contends || others.length > 0)
    t.set(contendersKey(folder), contends ? [...others, id] : others, LASTING)
  else t.del(contendersKey(folder))
}

/** Brings the key's `HiddenHolder` in line with an effect. */
function hideHolder(
  t: Transaction,
  key: string,
  before: HiddenHolder | undefined,
  { record, ousted }: Effect,
): void {
  if (record?.holder !== undefined) t.set(holderKey(key), record.holder, LASTING)
  else if (ousted?.lockDelayMs) {
    t.set(holderKey(key), { ...ousted, isOusted: true }, { ttlMs: ousted.lockDelayMs })
  } else if (before !== undefined && !before.isOusted) t.del(holderKey(key))
}

function listOf(value: unknown): string[] {
  return Array.isArray(value) ? value.map(String) : []
}
