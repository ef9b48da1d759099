import { type KeyedRandom, Sleeper, sleep } from '@cassiopeia/env'
import type { MirrorSource, SourceEvent } from '@cassiopeia/mirror'
import {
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
  queue: { readonly cell: Buffer; readonly sentMs: number; readonly dueMs: number }[]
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
  /** Watches drop all changes while this is set, and report a gap afterwards. */
  isCutOff = false
  /** Watches give no answer until this promise resolves. */
  paused: Promise<void> | undefined
  calls = { read: 0, commit: 0, scan: 0 }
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
    return this.find(key.toString())
  }

  async commit({ reads, writes }: TransactionParams): Promise<boolean> {
    this.calls.commit += 1
    await this.travel()
    const isSame = reads.every(({ key, stamp, isThere }) => {
      const found = this.find(key.toString())
      return found.stamp === stamp && isThere === (found.value !== undefined)
    })
    for (const { key, value } of isSame ? writes : []) {
      const expiryMs = value?.ttlMs && Math.floor(this.ports.clock.wallMs()) + value.ttlMs
      this.change(key.toString(), value ? { ...value, ...(expiryMs && { expiryMs }) } : undefined)
    }
    await this.travel()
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
    const cells = watcher.queue.filter(({ dueMs }) => dueMs <= nowMs + 0.01).map(({ cell }) => cell)
    watcher.queue = watcher.queue.filter(({ dueMs }) => dueMs > nowMs + 0.01)
    const signal = watcher.hasGap ? 'gap' : undefined
    watcher.hasGap = false
    // Real watches prove their freshness only after a while, unless they are asked to hurry.
    const provenMs = Math.max(nowMs - 1_000, watcher.hurriedMs ?? Number.NEGATIVE_INFINITY)
    const currentMs = Math.min(provenMs, ...watcher.queue.map(({ sentMs }) => sentMs - 1))
    const time = { wallMs: clock.wallMs(), sinceMs: nowMs }
    return { cells: Buffer.concat(cells), signal, currentMs, time }
  }

  private change(name: string, value: StoredValue | undefined): void {
    const stamp = Buffer.alloc(16)
    this.counter += 1
    const tag = Buffer.from(this.counter.toString(16).padStart(16, '0'), 'hex')
    writeStamp(stamp, 0, Math.floor(this.ports.clock.wallMs()), 0, tag)
    this.keys.set(name, { stamp: stamp.toString('hex'), value })
    const cell = this.cellOf(name)
    const sentMs = this.ports.clock.monotonicMs()
    for (const watcher of this.watchers) {
      if (!cellKey(cell, 0).toString().startsWith(watcher.prefix)) continue
      watcher.hasGap ||= this.isCutOff
      if (this.isCutOff) continue
      const ownMs = sentMs + this.random.unit() * this.delayMs * 4
      const dueMs = Math.max(ownMs, watcher.lastDueMs.get(name) ?? 0)
      watcher.lastDueMs.set(name, dueMs)
      watcher.queue.push({ cell, sentMs, dueMs })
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
