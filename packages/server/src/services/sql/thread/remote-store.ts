import type { MirrorSource, SourceEvent } from '@cassiopeia/mirror'
import {
  CassioError,
  errorFromWire,
  type ScanCursor,
  type ScanParams,
  type SqlAccess,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { FoundKey, SqlStore } from '@cassiopeia/sql'
import type { FromView, StoreCall, ToView } from './messages'

interface Waiting {
  resolve(result: unknown): void
  reject(error: Error): void
}

/**
 * Gives the SQL view's thread access to the cluster's keys, by calls to the node. The thread asks
 * for each page and each batch of changes, so a busy thread gets no more than it can apply.
 */
export class RemoteStore implements SqlStore {
  /** The request id for each `SqlAccess`. A commit is checked against that request's login. */
  readonly requests = new WeakMap<SqlAccess, number>()
  private readonly waiting = new Map<number, Waiting>()
  private lastId = 0

  constructor(
    private readonly send: (message: FromView) => void,
    readonly isLocal: boolean,
  ) {}

  source(prefix: Buffer): MirrorSource {
    const watch = (signal: AbortSignal) => {
      const cursor = ++this.lastId
      signal.addEventListener('abort', () => this.end(cursor))
      const next = async () => {
        if (signal.aborted) throw new CassioError('CASSIO_CLOSED', 'the watch has ended')
        return this.call<SourceEvent>({ do: 'watch', cursor, prefix })
      }
      const hurry = () => this.send({ type: 'call', id: 0, call: { do: 'hurry', cursor } })
      return { next, hurry }
    }
    const get = (key: Buffer) => this.call<Buffer | undefined>({ do: 'get', key })
    return { watch, reads: { scan: () => this.scan(prefix), get } }
  }

  read(key: Buffer, timeoutMs: number): Promise<FoundKey> {
    return this.call({ do: 'read', key, timeoutMs })
  }

  awaitLocks(params: ScanParams): Promise<ScanCursor | undefined> {
    return this.call({ do: 'await-locks', params })
  }

  commit(params: TransactionParams, timeoutMs: number, access?: SqlAccess): Promise<boolean> {
    const request = access && this.requests.get(access)
    return this.call({ do: 'commit', request, params, timeoutMs })
  }

  settle(message: Extract<ToView, { readonly type: 'result' | 'fault' }>): void {
    const waiting = this.waiting.get(message.id)
    this.waiting.delete(message.id)
    if (message.type === 'result') waiting?.resolve(message.result)
    else waiting?.reject(errorFromWire(message.error))
  }

  private async *scan(prefix: Buffer): AsyncGenerator<Buffer> {
    const cursor = ++this.lastId
    try {
      for (;;) {
        const page = await this.call<Buffer | undefined>({ do: 'scan', cursor, prefix })
        if (page === undefined) return
        yield page
      }
    } finally {
      this.end(cursor)
    }
  }

  private end(cursor: number): void {
    this.send({ type: 'call', id: 0, call: { do: 'end', cursor } })
  }

  private call<Result>(call: StoreCall): Promise<Result> {
    return new Promise((resolve, reject) => {
      const id = ++this.lastId
      this.waiting.set(id, { resolve: resolve as Waiting['resolve'], reject })
      this.send({ type: 'call', id, call })
    })
  }
}
