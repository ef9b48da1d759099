import { type Entry, type ScanEntry, StoredValue, type WriteReceipt } from '@cassiopeia/client'
import type {
  StoredRequest,
  TransferClient,
  TransferScan,
  TransferWrite,
} from '../../../../transfer/src/common/client'
import { stored } from '../../../../transfer/src/formats/notation'

/** The note of each export from a `MemoryClient`, whose user may take no cut. */
export const NO_CUT: unknown = expect.stringMatching(/not show one moment: .* the grant backup/)

const ALL = Buffer.alloc(0)

type Kept = Entry<StoredValue>

/** A cluster that is a map, in the order of its keys. */
export class MemoryClient implements TransferClient {
  readonly access = {
    whoami: async () => ({
      user: 'copier',
      isRoot: false,
      read: [ALL],
      write: [ALL],
      abilities: ['read-files', 'write-files'],
    }),
  }
  readonly kept = new Map<string, Kept>()
  readonly files = { async *list() {} }
  readonly writes: [key: string, options: TransferWrite][] = []
  /** Thrown by the calls that come next, one each. */
  readonly failures: Error[] = []
  /** Calls under way now, and at most. */
  current = 0
  most = 0
  private version = 0

  async set(key: string | Buffer, value: unknown, options: TransferWrite): Promise<WriteReceipt> {
    this.writes.push([idOf(key), options])
    await this.answer()
    this.version += 1
    const stamp = options.timestamp ?? `${this.version}-0-0000000000000000`
    const { expiresAtMs } = options
    const { kind, bytes } = stored(value)
    this.kept.set(idOf(key), {
      value: new StoredValue(kind, Buffer.from(bytes)),
      stamp,
      ...(expiresAtMs === undefined ? {} : { expiresAtMs }),
    })
    return { stamp, acknowledged: 2, required: 2, superseded: false }
  }

  async getEntry(key: string | Buffer, _options: StoredRequest): Promise<Entry | undefined> {
    await this.answer()
    return this.kept.get(idOf(key))
  }

  async *scan({ prefix = '', after }: TransferScan): AsyncGenerator<ScanEntry<unknown, Buffer>> {
    const begin = idOf(prefix)
    const from = after === undefined ? undefined : idOf(after)
    for (const [id, entry] of [...this.kept].sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (!id.startsWith(begin) || (from !== undefined && id <= from)) continue
      const failure = this.failures.shift()
      if (failure !== undefined) throw failure
      yield { key: Buffer.from(id, 'latin1'), ...entry }
    }
  }

  itemPages(): never {
    throw new Error('this client has no large collections')
  }

  stage(): never {
    return this.itemPages()
  }

  where(): { partition: number } {
    return { partition: 512 }
  }

  clusterMap() {
    return { clusterId: 'c', partitionBits: 10 }
  }

  /** The values by key, for keys that are text. */
  values(): Record<string, unknown> {
    const text = ({ kind, bytes }: StoredValue) => `${kind}:${bytes.toString('latin1')}`
    return Object.fromEntries([...this.kept].map(([key, { value }]) => [key, text(value)]))
  }

  /** All that is stored, in plain words. */
  cells(): Record<string, string> {
    const text = ({ value, stamp, expiresAtMs }: Kept) =>
      `${value.kind} ${value.bytes.toString('hex')} ${stamp} ${expiresAtMs}`
    return Object.fromEntries([...this.kept].map(([key, entry]) => [key, text(entry)]))
  }

  private async answer(): Promise<void> {
    this.current += 1
    this.most = Math.max(this.most, this.current)
    await new Promise((resolve) => setImmediate(resolve))
    this.current -= 1
    const failure = this.failures.shift()
    if (failure !== undefined) throw failure
  }
}

function idOf(key: string | Buffer): string {
  return (typeof key === 'string' ? Buffer.from(key) : key).toString('latin1')
}
