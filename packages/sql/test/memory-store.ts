import { type KeyedRandom, Sleeper, sleep } from '@cassiopeia/env'
import type { MirrorSource, SourceEvent } from '@cassiopeia/mirror'
import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellKey,
  encodeValue,
  NO_STAMP,
  type StoredValue,
  setCellExpiryMs,
  type TransactionParams,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import type { FoundKey, SqlPorts, SqlStore } from '../src'

interface Watcher {
  readonly prefix: string
  /** The versions on their way, each with the time of its arrival. */
  queue: {
    readonly cell: Buffer
    readonly parent: string
    readonly sentMs: number
    readonly dueMs: number
  }[]
  readonly lastDueMs: Map<string, number>
  readonly rest: Sleeper
  hasGap: boolean
  /** When it was last asked to hurry. */
  hurriedMs?: number
}

/** A cluster in one Map. Its watches bring each key after a delay of its own, as real ones do. */
export class MemoryStore implements SqlStore {
  readonly keys = new Map<string, FoundKey>()
  /** The longest time that a call or a change takes. */
  delayMs = 5
  /** The oldest watch gets each change this much later. */
  lagMs = 0
  /** Watches drop all changes while this is set, and report a gap afterwards. */
  isCutOff = false
  /** Watches give no answer until this promise resolves. */
  paused: Promise<void> | undefined
  /** The chance that a commit's node is lost halfway. */
  lossChance = 0
  /** Whether a watch skips a key's version if a commit of `count` keys replaces it in time. */
  skips = (_name: string, _count: number) => false
  isLocal = false
  calls = { read: 0, commit: 0, scan: 0 }
  barriers = 0
  /** The keys that lost nodes have left locked, each with what completes its write. */
  private readonly locks = new Map<string, () => void>()
  private readonly watchers = new Set<Watcher>()
  private counter = 0

  constructor(
    private readonly ports: SqlPorts,
    private readonly random: KeyedRandom,
  ) {}

  /** A write that is not SQL. Undefined deletes the key. */
  set(name: string, value: unknown, ttlMs?: number): void {
    const expiryMs = ttlMs === undefined ? 0 : Math.floor(this.ports.clock.wallMs()) + ttlMs
    this.change(name, value === undefined ? undefined : { ...encodeValue(value), expiryMs })
  }

  /** Reports a version to the watchers that is not stored, as that of a write which loses. */
  report(name: string, value: unknown): void {
    const stored = this.keys.get(name)!
    this.set(name, value)
    this.keys.set(name, stored)
  }

  find(name: string): FoundKey {
    const found = this.keys.get(name) ?? { stamp: NO_STAMP, value: undefined }
    const isExpired = (found.value?.expiryMs || Infinity) <= this.ports.clock.wallMs()
    return isExpired ? { ...found, value: undefined } : found
  }

  async read(key: Buffer): Promise<FoundKey> {
    this.calls.read += 1
    await this.travel()
    this.unlock(key.toString())
    return this.find(key.toString())
  }

  async awaitLocks(): Promise<undefined> {
    this.barriers += 1
    for (const name of [...this.locks.keys()]) {
      await sleep(this.ports.timers, 1_000 * this.random.unit())
      this.unlock(name)
    }
    await this.travel()
    return undefined
  }

  async commit({ reads, writes }: TransactionParams): Promise<boolean> {
    this.calls.commit += 1
    await this.travel()
    const isSame = reads.every(({ key, stamp, isThere }) => {
      this.unlock(key.toString())
      const found = this.find(key.toString())
      return found.stamp === stamp && isThere === (found.value !== undefined)
    })
    const isLost = isSame && this.lossChance > 0 && this.random.chance(this.lossChance)
    for (const [i, { key, value }] of (isSame ? writes : []).entries()) {
      const expiryMs = value?.ttlMs && Math.floor(this.ports.clock.wallMs()) + value.ttlMs
      const next = value ? { ...value, ...(expiryMs && { expiryMs }) } : undefined
      const change = () => this.change(key.toString(), next, writes.length)
      if (isLost && i > 0) this.locks.set(key.toString(), change)
      else change()
    }
    await this.travel()
    if (isLost)
      throw new CassioError('CASSIO_CONNECTION', 'the node is lost', { applied: 'unknown' })
    return isSame
  }

  source(prefixBytes: Buffer): MirrorSource {
    const prefix = prefixBytes.toString()
    const get = async (key: Buffer) => {
      await this.travel()
      return this.present(key.toString())[0]
    }
    return {
      reads: { get, scan: () => this.scan(prefix) },
      watch: (signal) => {
        const rest = new Sleeper(this.ports.timers)
        const watcher: Watcher = { prefix, queue: [], lastDueMs: new Map(), rest, hasGap: false }
        this.watchers.add(watcher)
        signal.addEventListener('abort', () => this.watchers.delete(watcher))
        rest.wake()
        let waitMs = 0
        return {
          hurry: () => {
            watcher.hurriedMs = this.ports.clock.monotonicMs()
            waitMs = 0
            rest.wake()
          },
          next: async () => {
            const givenMs = waitMs
            waitMs = 2_000
            return this.next(watcher, givenMs)
          },
        }
      },
    }
  }

  private async *scan(prefix: string): AsyncGenerator<Buffer> {
    this.calls.scan += 1
    const names = [...this.keys.keys()].filter((name) => name.startsWith(prefix)).reverse()
    for (let at = 0; at < names.length; at += 100) {
      const page = Buffer.concat(names.slice(at, at + 100).flatMap((name) => this.present(name)))
      await this.travel()
      yield page
    }
  }

  private async next(watcher: Watcher, waitMs: number): Promise<SourceEvent> {
    const { clock } = this.ports
    const leftMs = Math.min(
      waitMs,
      ...watcher.queue.map(({ dueMs }) => dueMs - clock.monotonicMs()),
    )
    await watcher.rest.sleep(Math.max(0, leftMs))
    await this.paused
    while (this.isCutOff) await sleep(this.ports.timers, 100)
    const nowMs = clock.monotonicMs()
    const due = watcher.queue.filter(({ dueMs }) => dueMs <= nowMs + 0.01)
    watcher.queue = watcher.queue.filter(({ dueMs }) => dueMs > nowMs + 0.01)
    const signal = watcher.hasGap ? 'gap' : undefined
    watcher.hasGap = false
    // Real watches prove their freshness only after a while, unless they are asked to hurry.
    const provenMs = Math.max(nowMs - 1_000, watcher.hurriedMs ?? Number.NEGATIVE_INFINITY)
    const currentMs = Math.min(provenMs, ...watcher.queue.map(({ sentMs }) => sentMs - 1))
    const time = { wallMs: clock.wallMs(), sinceMs: nowMs }
    const parents = due.map(({ parent }) => parent)
    return { cells: Buffer.concat(due.map(({ cell }) => cell)), parents, signal, currentMs, time }
  }

  private unlock(name: string): void {
    this.locks.get(name)?.()
    this.locks.delete(name)
  }

  /** @param count How many keys the commit has. 0 for a write that is not atomic. */
  private change(name: string, value: StoredValue | undefined, count = 0): void {
    const parent = count > 0 ? this.find(name).stamp : ''
    const stamp = Buffer.alloc(16)
    this.counter += 1
    const tag = Buffer.from(this.counter.toString(16).padStart(16, '0'), 'hex')
    writeStamp(stamp, 0, Math.floor(this.ports.clock.wallMs()), 0, tag)
    this.keys.set(name, { stamp: stamp.toString('hex'), value })
    const cell = this.cellOf(name)
    const sentMs = this.ports.clock.monotonicMs()
    const [oldest] = this.watchers
    for (const watcher of this.watchers) {
      if (!cellKey(cell, 0).toString().startsWith(watcher.prefix)) continue
      watcher.hasGap ||= this.isCutOff
      if (this.isCutOff) continue
      const lagMs = watcher === oldest ? this.lagMs : 0
      const ownMs = sentMs + lagMs + this.random.unit() * this.delayMs * 4
      const dueMs = Math.max(ownMs, watcher.lastDueMs.get(name) ?? 0)
      watcher.lastDueMs.set(name, dueMs)
      const skipped = watcher.queue.findLast((each) => `${cellKey(each.cell, 0)}` === name)
      const skips = skipped && count > 0 && this.skips(name, count)
      if (skips) watcher.queue = watcher.queue.filter((each) => each !== skipped)
      watcher.queue.push({ cell, parent, sentMs: skips ? skipped.sentMs : sentMs, dueMs })
      watcher.rest.wake()
    }
  }

  private present(name: string): Buffer[] {
    return this.find(name).value === undefined ? [] : [this.cellOf(name)]
  }

  private cellOf(name: string): Buffer {
    const { stamp, value } = this.keys.get(name)!
    const [key, bytes] = [Buffer.from(name), value?.bytes ?? Buffer.alloc(0)]
    const flags = value ? (value.expiryMs > 0 ? CellFlag.expires : 0) : CellFlag.tombstone
    const cell = Buffer.alloc(cellBytes(key.length, bytes.length))
    writeCell(cell, 0, key, bytes, flags, value?.kind ?? 0)
    setCellExpiryMs(cell, 0, value?.expiryMs ?? 0)
    cell.write(stamp, CELL_STAMP_AT, 'hex')
    return cell
  }

  private travel(): Promise<void> {
    return sleep(this.ports.timers, this.random.unit() * this.delayMs)
  }
}
