import { sleep } from '@cassiopeia/env'
import type { Decide, FileStore, FoundRecord, ReadScope, RemovalReceipt } from '@cassiopeia/files'
import type { NodeContext } from '@cassiopeia/kv'
import {
  type ConsistencyCode,
  ConsistencyLevel,
  cellKey,
  cellSize,
  cellValue,
  type ScanCursor,
  type ScanParams,
  ValueKind,
} from '@cassiopeia/protocol'

const LEVELS: Readonly<Record<ReadScope, ConsistencyCode>> = Object.freeze({
  one: ConsistencyLevel.ONE,
  most: ConsistencyLevel.QUORUM,
  all: ConsistencyLevel.ALL,
})
const PAGE_CELLS = 1_000

/**
 * Stores files in the cluster's keys. It acts with the node's own permissions, because the HTTP
 * routes have already checked the caller's permission for files.
 */
export class ReplicaFileStore implements FileStore {
  constructor(protected readonly node: NodeContext) {}

  get valueBytesMax(): number {
    return this.node.settings.valueBytesMax
  }

  wallMs(): number {
    return this.node.wallMs()
  }

  randomBytes(length: number): Buffer {
    return this.node.transport.random.bytes(length)
  }

  pause(ms: number): Promise<void> {
    return sleep(this.node.transport.timers, ms)
  }

  async read(key: Buffer, scope: ReadScope): Promise<Buffer | undefined> {
    return (await this.node.keyService.read(key, LEVELS[scope]))?.bytes
  }

  async write(key: Buffer, bytes: Buffer): Promise<void> {
    const value = { kind: ValueKind.bytes, bytes, expiryMs: 0 }
    await this.node.keyService.write(key, value, ConsistencyLevel.QUORUM)
  }

  async remove(key: Buffer, stamp?: string): Promise<RemovalReceipt> {
    const { keyService } = this.node
    const given = stamp === undefined ? undefined : Buffer.from(stamp, 'hex')
    const receipt = await keyService.write(key, null, LEVELS.most, undefined, undefined, given)
    return { stamp: receipt.stamp.toString('hex'), superseded: !receipt.isNewest }
  }

  change<Result>(keys: readonly Buffer[], decide: Decide<Result>): Promise<Result> {
    return this.node.keyService.transact((view) => {
      const { changes, result } = decide(keys.map((key) => view.find(key)?.bytes))
      for (const { key, value, expiresAtMs } of changes) {
        const next = value && { kind: ValueKind.bytes, bytes: value, expiryMs: expiresAtMs ?? 0 }
        view.update(key, () => ({ next, reply: undefined }))
      }
      return result
    }, keys)
  }

  async *scan(prefix: Buffer): AsyncGenerator<FoundRecord, void> {
    let cursor: ScanCursor | undefined = { partition: 0 }
    while (cursor !== undefined) {
      const params: ScanParams = {
        ...cursor,
        prefix,
        level: 'QUORUM',
        keysOnly: false,
        packed: true,
        limit: PAGE_CELLS,
      }
      const { transport, settings } = this.node
      const deadlineMs = transport.time.refresh() + settings.respTimeoutMs
      const page = await this.node.scan(params, deadlineMs, this.node.access.own)
      const { cells } = page
      for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
        yield { key: cellKey(cells, at), value: cellValue(cells, at) }
      }
      cursor = page.next
    }
  }
}

/** A `ReplicaFileStore` that also finds file chunks that have moved to an object store's bucket. */
export class NodeFileStore extends ReplicaFileStore {
  override async read(key: Buffer, scope: ReadScope): Promise<Buffer | undefined> {
    const found = await super.read(key, scope)
    if (found !== undefined) return found
    const { findChunk, transport, settings } = this.node
    return findChunk(key)?.(transport.time.refresh() + settings.respTimeoutMs)
  }
}
