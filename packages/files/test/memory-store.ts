import { CassioError } from '@cassiopeia/protocol'
import type { Decide, FileStore, FoundRecord, ReadScope, RemovalReceipt } from '../src'

/** Keys in memory, in which calls take a turn of the event loop; some can be made to fail. */
export class MemoryStore implements FileStore {
  readonly values = new Map<string, Buffer>()
  nowMs = 1_700_000_000_000
  pauses = 0
  writes = 0
  /** Called before each call that could fail. */
  onCall: (what: 'read' | 'write' | 'remove' | 'change', key: Buffer, asked?: ReadScope) => void =
    () => {}
  /** What a read gives instead of what is stored. */
  show: (key: Buffer, value: Buffer | undefined, asked: ReadScope) => Buffer | undefined = (
    _,
    value,
  ) => value
  /** Then values are refused, and removals taken. */
  isFull = false
  private clock = 0
  private readonly stamps = new Map<string, number>()
  private seed = 1

  constructor(readonly valueBytesMax = 4_096) {}

  wallMs(): number {
    return this.nowMs
  }

  randomBytes(length: number): Buffer {
    this.seed += 1
    return Buffer.alloc(length, this.seed)
  }

  async pause(ms: number): Promise<void> {
    this.pauses += 1
    this.nowMs += ms
  }

  async read(key: Buffer, asked: ReadScope): Promise<Buffer | undefined> {
    await turn()
    this.onCall('read', key, asked)
    return this.show(key, this.values.get(key.toString('latin1')), asked)
  }

  async write(key: Buffer, value: Buffer): Promise<void> {
    await turn()
    this.onCall('write', key)
    if (this.isFull) throw refusedByMost()
    this.writes += 1
    this.set(key, value)
  }

  async remove(key: Buffer, stamp?: string): Promise<RemovalReceipt> {
    await turn()
    this.onCall('remove', key)
    this.set(key, null, stamp)
    const own = stamp ?? String(this.clock)
    return { stamp: own, superseded: this.stamps.get(key.toString('latin1')) !== Number(own) }
  }

  async change<Result>(keys: readonly Buffer[], decide: Decide<Result>): Promise<Result> {
    await turn()
    this.onCall('change', keys[0]!)
    const find = (key: Buffer) => this.values.get(key.toString('latin1'))
    // The first attempt does not count.
    decide(keys.map(find))
    const { changes, result } = decide(keys.map(find))
    // Several keys are changed by way of a record.
    if (this.isFull && (changes.length > 1 || changes.some(({ value }) => value !== null))) {
      throw new CassioError('CASSIO_DISK_FULL', 'write refused: the disk is full')
    }
    for (const { key, value } of changes) this.set(key, value)
    return result
  }

  async *scan(prefix: Buffer): AsyncGenerator<FoundRecord, void> {
    const name = prefix.toString('latin1')
    for (const [key, value] of [...this.values]) {
      await turn()
      if (key.startsWith(name)) yield { key: Buffer.from(key, 'latin1'), value }
    }
  }

  private set(key: Buffer, value: Buffer | null, given?: string): void {
    if (value !== null && value.length > this.valueBytesMax) {
      throw new CassioError('CASSIO_VALUE_TOO_LARGE', `the value has ${value.length} bytes`)
    }
    this.clock += 1
    const [name, stamp] = [key.toString('latin1'), Number(given ?? this.clock)]
    if (stamp <= this.cutoff) throw new CassioError('CASSIO_STAMP_OLD', 'the stamp is too old')
    if (stamp < (this.stamps.get(name) ?? 0)) return
    this.stamps.set(name, stamp)
    if (value === null) this.values.delete(name)
    else this.values.set(name, Buffer.from(value))
  }
}

/** As a write says it whose replicas have no room. */
function refusedByMost(): CassioError {
  const full = { code: 'CASSIO_DISK_FULL', message: 'full' } as const
  return new CassioError('CASSIO_FAILED', '0 of 2 required replicas acknowledged the write', {
    ...{ applied: 'unknown', received: 0, required: 2 },
    causes: [
      { node: 'a', ...full },
      { node: 'b', code: 'CASSIO_TIMEOUT', message: 'no answer' },
      { node: 'c', ...full },
    ],
  })
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
