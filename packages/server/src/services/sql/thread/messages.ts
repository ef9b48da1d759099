import type { Timers } from '@cassiopeia/env'
import {
  CassioError,
  errorToWire,
  type ScanParams,
  type SqlAccess,
  type WireError,
} from '@cassiopeia/protocol'

/**
 * Messages between a node and the thread of its view, a SQLite copy of all SQL tables. Times are by
 * the node's clock.
 */

/** The job that the thread runs for as long as the view is open. */
export interface ViewJob {
  readonly sqlite: Uint8Array
  readonly bytesMax: number
  readonly seed: string
  /** Whether the view follows a datacenter outside the home. */
  readonly isLocal: boolean
}

/** The encoding of answers and events: `PackedSql` for the SDK, or the JSON of HTTP. */
export type EncodingName = 'packed' | 'json'

/** An answer or event, ready to be sent. */
export type Encoded = readonly Buffer[]

export type RequestMethod =
  | 'query'
  | 'write'
  | 'schema'
  | 'planSchema'
  | 'applySchema'
  | 'state'
  | 'unproven'
  | 'lacking'
  | 'reread'
export type SubscribeMethod = 'subscribe' | 'resume' | 'followTable'

export function isWrite(method: RequestMethod): boolean {
  return method === 'write' || method === 'applySchema'
}

export interface ViewRequest {
  readonly type: 'request'
  readonly id: number
  readonly method: RequestMethod | SubscribeMethod
  /** The parameters as the client sent them, not validated yet. */
  readonly params: unknown
  readonly form: EncodingName
  readonly access: SqlAccess
  readonly deadlineMs: number
}

export type ToView =
  | ViewRequest
  /** The permissions of a subscriber have changed. */
  | { readonly type: 'recheck'; readonly id: number; readonly access: SqlAccess }
  | { readonly type: 'unsubscribe'; readonly id: number }
  | { readonly type: 'result'; readonly id: number; readonly result: unknown }
  /** A `StoreCall` has failed. One that succeeds is answered by 'result' instead. */
  | { readonly type: 'fault'; readonly id: number; readonly error: WireError }
  | { readonly type: 'ping' }
  | { readonly type: 'close' }

/** What the view asks of the cluster. `cursor` is the id of one watch or scan. */
export type StoreCall =
  | { readonly do: 'watch' | 'scan'; readonly cursor: number; readonly prefix: Buffer }
  | { readonly do: 'end'; readonly cursor: number }
  /** Makes a watch ask for its changes now. */
  | { readonly do: 'hurry'; readonly cursor: number }
  /** Reads a key at the view's consistency level, and returns its cell for the view's copy. */
  | { readonly do: 'get'; readonly key: Buffer }
  /** Reads a key atomically, with the stamp that a commit checks. */
  | { readonly do: 'read'; readonly key: Buffer; readonly timeoutMs: number }
  | { readonly do: 'await-locks'; readonly params: ScanParams }
  | {
      readonly do: 'commit'
      /** The id of the request that writes. */
      readonly request: number | undefined
      readonly params: unknown
      readonly timeoutMs: number
    }

export interface Answered {
  readonly answer: Encoded
  /** For a write or schema change: the token that later queries can pass as `after`. */
  readonly seen?: string | undefined
  /** For each write in `after` that the view may lack: its keys (`SqlEngine.unproven`). */
  readonly unproven?: readonly (readonly string[])[]
  /** For 'lacking': the keys whose version in the request is missing from the view. */
  readonly lacking?: readonly Buffer[]
}

export type FromView =
  | { readonly type: 'started' }
  | { readonly type: 'pong'; readonly tableBytes: number }
  | ({ readonly type: 'answer'; readonly id: number } & Answered)
  /** `name` is the view's id of the subscription. Null: there is none to resume. */
  | { readonly type: 'following'; readonly id: number; readonly name: string | null }
  | { readonly type: 'event'; readonly id: number; readonly event: Encoded }
  /** Ends a request or a subscription. */
  | { readonly type: 'failed'; readonly id: number; readonly error: WireError }
  | { readonly type: 'call'; readonly id: number; readonly call: StoreCall }
  /** The view cannot follow the cluster's changes. The node only logs this. */
  | { readonly type: 'problem'; readonly reason: string }

/** The messages of one turn of the node's event loop. */
export interface Delivery {
  readonly sentMs: number
  readonly messages: readonly ToView[]
}

/** Collects the messages of one turn, and sends them together. */
export class Outbox<Message> {
  private waiting: Message[] = []

  constructor(
    private readonly timers: Timers,
    private readonly send: (messages: Message[]) => void,
  ) {}

  add(message: Message): void {
    if (this.waiting.push(message) === 1) this.timers.soon(() => this.flush())
  }

  flush(): void {
    if (this.waiting.length > 0) this.send(this.waiting.splice(0))
  }
}

/** Copies subarrays, because sending one to another thread would clone its whole buffer. */
export function withOwnBytes<Data>(data: Data): Data {
  const own = (bytes: Uint8Array) =>
    bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)
  return mapBytes(data, own) as Data
}

/** Restores the Buffers in data from the other thread. */
export function withBuffers<Data>(data: Data): Data {
  return mapBytes(data, (bytes) =>
    Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length),
  ) as Data
}

function mapBytes(data: unknown, map: (bytes: Uint8Array) => Uint8Array): unknown {
  if (ArrayBuffer.isView(data)) return map(data as Uint8Array)
  if (Array.isArray(data)) return data.map((each) => mapBytes(each, map))
  if (Object.prototype.toString.call(data) !== '[object Object]') return data
  const fields = Object.entries(data as object)
  return Object.fromEntries(fields.map(([name, each]) => [name, mapBytes(each, map)]))
}

export function wireErrorOf(error: unknown): WireError {
  if (error instanceof CassioError) return errorToWire(error)
  return errorToWire(new CassioError('CASSIO_INTERNAL', `SQL has failed: ${String(error)}`))
}
