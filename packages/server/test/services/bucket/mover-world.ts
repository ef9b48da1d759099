import { createHash } from 'node:crypto'
import { type Bucket, MemoryBucket } from '@cassiopeia/bucket'
import {
  chunkKey,
  chunksOf,
  copyKey,
  decodeCopy,
  type FileStore,
  Files,
  type FoundFile,
  readChunkKey,
} from '@cassiopeia/files'
import { CassioError, type FilesSetting } from '@cassiopeia/protocol'
import { MemoryStore } from '../../../../files/test/memory-store'
import { RequestBudget } from '../../../../kv/src/services/keys/request-budget'
import { BucketReader } from '../../../src/services/bucket/bucket-reader'
import { MoverPass } from '../../../src/services/bucket/mover-pass'

export const KEEP_MS = 1_000
export const [A, B, LOCAL] = ['s3://a/files', 's3://b/files', 'local']
const CHUNK_BYTES = 4_096

/** Runs before each call of a mover or a reader to the store or a bucket. */
export type Gate = () => void | Promise<void>

/** Files, movers and readers on a store and buckets in memory, where a test orders all calls. */
export class MoverWorld {
  readonly store = new MemoryStore(CHUNK_BYTES)
  readonly failures: string[] = []
  setting: FilesSetting = { address: A, keepMs: KEEP_MS }
  /** Whether all members have the same S3 server. */
  isShared = true

  constructor(
    readonly clusterId = 'own',
    readonly buckets = { [A]: new MemoryBucket(), [B]: new MemoryBucket() },
  ) {}

  /** Stores a file in which each chunk differs. */
  async put(chunks: number, seed: number, id?: Buffer): Promise<Buffer> {
    const bytes = Buffer.alloc(chunks * CHUNK_BYTES - 100, seed)
    for (let chunk = 0; chunk < chunks; chunk += 1) bytes[chunk * CHUNK_BYTES] = chunk
    const writer = new Files(this.store).writer({}, id)
    await writer.write(bytes)
    await writer.finish()
    return bytes
  }

  async remove(bytes: Buffer): Promise<void> {
    await new Files(this.store).remove(nameOf(bytes))
  }

  find(bytes: Buffer): Promise<FoundFile | undefined> {
    return new Files(this.store).find(nameOf(bytes))
  }

  /** Reads a file as a node does. */
  async get(bytes: Buffer, gate: Gate = () => {}): Promise<Buffer> {
    const parts: Buffer[] = []
    const files = new Files(this.storeWithBucket(gate))
    for await (const part of files.read((await this.find(bytes))!)) parts.push(part)
    return Buffer.concat(parts)
  }

  async pass(gate: Gate = () => {}): Promise<MoverPass> {
    const pass = new MoverPass({
      store: this.storeWithBucket(gate),
      clusterId: this.clusterId,
      fileBytesMin: 2 * CHUNK_BYTES,
      signal: new AbortController().signal,
      setting: () => this.setting,
      bucketAt: (address) => this.bucketAt(address, gate),
      requireShared: async () => {
        if (!this.isShared) throw new CassioError('CASSIO_CONFIG', 'two servers')
      },
      paced: (_kind, _bytes, run) => run(),
      onFailed: ({ message }) => this.failures.push(message),
    })
    if (await pass.survey()) await pass.work()
    return pass
  }

  /** Moves all files to an address, and deletes the objects that are not needed any more. */
  async moveTo(address: string): Promise<void> {
    this.setting = { ...this.setting, address }
    await this.pass()
    this.store.nowMs += KEEP_MS
    await this.pass()
  }

  /** The chunks on the replicas, the objects in each bucket, and the records of copies. */
  get inventory(): { chunks: number; a: number; b: number; copies: number } {
    const keys = [...this.store.values.keys()]
    const count = (letter: string) => keys.filter((key) => key.includes(`-files\0${letter}`)).length
    const [a, b] = [A, B].map((address) => this.buckets[address]!.objects.size)
    return { chunks: count('c'), a: a!, b: b!, copies: count('b') }
  }

  /** The chunks of a file that are on the replicas, and the record of its copy. */
  async placeOf(bytes: Buffer) {
    const { upload, size, chunkBytes } = (await this.find(bytes))!.record
    const has = (key: Buffer) => this.store.values.get(key.toString('latin1'))
    const numbers = Array.from({ length: chunksOf(size, chunkBytes) }, (_, number) => number)
    const copy = has(copyKey(upload))
    const chunks = numbers.filter((number) => has(chunkKey(upload, number))).length
    return { chunks, copy: copy && decodeCopy(copy) }
  }

  storeWithBucket(gate: Gate): FileStore {
    const store = gated<FileStore>(this.store, ['read', 'change'], gate)
    const reader = new BucketReader({
      store,
      budget: new RequestBudget(2 ** 30, undefined as never, () => 0),
      signal: new AbortController().signal,
      clusterId: () => this.clusterId,
      nowMs: () => 0,
      bucketAt: (address) => this.bucketAt(address, gate),
      onFetched: () => {},
    })
    const read: FileStore['read'] = async (key, scope) => {
      const name = readChunkKey(key)
      return (await store.read(key, scope)) ?? (name && reader.read(name, 1_000))
    }
    return Object.assign(Object.create(store), { read })
  }

  private bucketAt(address: string, gate: Gate): Bucket {
    return gated<Bucket>(this.buckets[address]!, ['put', 'get', 'delete'], gate)
  }
}

function gated<Target extends object>(target: Target, names: string[], gate: Gate): Target {
  return new Proxy(target, {
    get(_, name: string) {
      const member = (target as Record<string, unknown>)[name]
      if (typeof member !== 'function') return member
      if (!names.includes(name)) return member.bind(target)
      return async (...args: unknown[]) => {
        await gate()
        return member.apply(target, args)
      }
    },
  })
}

function nameOf(bytes: Buffer) {
  return { hash: 'sha256', digest: createHash('sha256').update(bytes).digest() } as const
}

/**
 * Runs a scenario once for each call of some work: `meanwhile` happens before the first call, then
 * before the second one, and so on.
 * @returns the number of runs.
 */
export async function beforeEachCall(
  scenario: (interrupt: (meanwhile: Gate) => Gate) => Promise<void>,
): Promise<number> {
  for (let at = 0; ; at += 1) {
    let calls = 0
    let happening: void | Promise<void>
    await scenario((meanwhile) => async () => {
      calls += 1
      if (calls === at + 1) happening = Promise.resolve().then(meanwhile)
      await happening
    }).catch((error: Error) => {
      error.message = `interrupted before call ${at}: ${error.message}`
      throw error
    })
    if (calls <= at) return at
  }
}
