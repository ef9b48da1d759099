import type { NodeContext, WatchLevel } from '@cassiopeia/kv'
import type { SourceWatch } from '@cassiopeia/mirror'
import {
  isLocalLevel,
  type ScanCursor,
  type ScanParams,
  SQL_KEY_PREFIX,
  type TransactionAnswer,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { FoundKey } from '@cassiopeia/sql'
import { nodeSource, PAGE_MS } from '../mirrors/node-source'
import type { StoreCall } from './thread/messages'

/** Reads and writes the cluster's keys for the thread of a SQL view. It checks no login. */
export class StoreCalls {
  private readonly watches = new Map<number, { watch: SourceWatch; aborter: AbortController }>()
  private readonly scans = new Map<number, AsyncIterator<Buffer>>()
  /** The view has been sent every write that was acknowledged before this time. */
  currentMs: number

  constructor(
    private readonly node: NodeContext,
    private readonly level: WatchLevel,
  ) {
    this.currentMs = node.nowMs()
  }

  async serve(call: Exclude<StoreCall, { readonly do: 'commit' }>): Promise<unknown> {
    if (call.do === 'end') return this.end(call.cursor)
    if (call.do === 'hurry') return this.watches.get(call.cursor)?.watch.hurry?.()
    if (call.do === 'get') return this.source(call.key).reads!.get(call.key, NEVER_ABORTED)
    if (call.do === 'read') return this.read(call.key, call.timeoutMs)
    if (call.do === 'await-locks') return this.awaitLocks(call.params)
    return call.do === 'scan'
      ? this.page(call.cursor, call.prefix)
      : this.next(call.cursor, call.prefix)
  }

  /** Commits a transaction. @returns false if a key has changed since it was read. */
  async commit(params: TransactionParams, deadlineMs: number): Promise<boolean> {
    const { node } = this
    // A LOCAL level becomes LOCAL_QUORUM, so that later queries in this datacenter see the rows.
    const { level } = node.keyspace
    const given = isLocalLevel(level) ? { ...params, level: 'LOCAL_QUORUM' } : params
    const answer = await node.call('transaction', given, deadlineMs, node.access.own)
    return (answer as TransactionAnswer).applied
  }

  close(): void {
    for (const cursor of [...this.watches.keys()]) this.end(cursor)
    this.scans.clear()
  }

  private async next(cursor: number, prefix: Buffer): Promise<unknown> {
    if (!this.watches.has(cursor)) {
      const aborter = new AbortController()
      this.watches.set(cursor, { watch: this.source(prefix).watch(aborter.signal), aborter })
    }
    const event = await this.watches.get(cursor)!.watch.next()
    if (prefix.equals(SQL_KEY_PREFIX)) this.currentMs = event.currentMs ?? this.currentMs
    return event
  }

  private async page(cursor: number, prefix: Buffer): Promise<Buffer | undefined> {
    if (!this.scans.has(cursor)) {
      const pages = this.source(prefix).reads!.scan(NEVER_ABORTED)
      this.scans.set(cursor, pages[Symbol.asyncIterator]())
    }
    return (await this.scans.get(cursor)!.next()).value
  }

  private async read(key: Buffer, timeoutMs: number): Promise<FoundKey> {
    const { keyService, collections, transport } = this.node
    const deadlineMs = transport.time.refresh() + timeoutMs
    const get = () => keyService.perform(key, { do: 'get' }, deadlineMs)
    const { stamp = '', found } = await collections.answer(key, get, deadlineMs)
    return { stamp, value: found }
  }

  private async awaitLocks(params: ScanParams): Promise<ScanCursor | undefined> {
    const { node } = this
    return (await node.scan(params, node.transport.time.refresh() + PAGE_MS, node.access.own)).next
  }

  private end(cursor: number): void {
    this.watches.get(cursor)?.aborter.abort()
    this.watches.delete(cursor)
    this.scans.delete(cursor)
  }

  private source(prefix: Buffer) {
    return nodeSource(this.node, { prefix }, this.level)
  }
}

/** A signal that never fires. A node's scans and reads time out within seconds anyway. */
const NEVER_ABORTED = new AbortController().signal
