import {
  CassioError,
  type ControlMethod,
  errorFromWire,
  errorToWire,
  invariant,
  type WireError,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { PaxosTuning } from './paxos-tuning'

/** A call that travels in one message with others. */
export type BatchedCall = readonly [method: ControlMethod, params: unknown]

/** `isLeft`: the result did not fit into the message, and the caller must ask for it alone. */
export type BatchedAnswer =
  | { readonly result: unknown }
  | { readonly fault: WireError }
  | { readonly isLeft: true }

interface Waiting {
  readonly call: BatchedCall
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

/** Nodes of all releases accept this many calls in a message. */
export const CALLS_MAX = 256
/**
 * A cell leaves as much space on its link as it takes, up to this size. That is kept for plain
 * writes, which try again less often than rounds.
 */
const SPARED_BYTES_MAX = 1.25 * 1024 * 1024

/**
 * Combines calls that are made to a node at the same moment into one message. This costs little
 * more than a single call.
 */
export class PeerBatches implements Pick<PeerCalls, 'call'> {
  private readonly waiting = new Map<PeerLink, Waiting[]>()

  constructor(
    private readonly calls: Pick<PeerCalls, 'call'>,
    private readonly tuning: PaxosTuning,
  ) {}

  call(
    peer: PeerLink | undefined,
    method: ControlMethod,
    params: unknown,
    timeoutMs: number,
  ): Promise<unknown> {
    const { batchesCalls, batchBytes } = this.tuning
    if (peer === undefined || !batchesCalls || cellBytesOf(params) > batchBytes / 4) {
      return this.callNow(peer, [method, params], cellBytesOf(params), timeoutMs)
    }
    return new Promise((resolve, reject) => {
      const waiting = this.waiting.get(peer)
      const each: Waiting = { call: [method, params], resolve, reject }
      if (waiting !== undefined) {
        waiting.push(each)
        return
      }
      this.waiting.set(peer, [each])
      // In the next microtask, all operations that are running now have made their calls.
      void Promise.resolve().then(() => this.send(peer, timeoutMs))
    })
  }

  private send(peer: PeerLink, timeoutMs: number): void {
    const all = this.waiting.get(peer)!
    this.waiting.delete(peer)
    for (const batch of parted(all, this.tuning)) {
      invariant(batch.length > 0 && batch.length <= CALLS_MAX, 'every node accepts the batch')
      const [first] = batch
      if (batch.length === 1) this.sendAlone(peer, first!, timeoutMs)
      else void this.sendTogether(peer, batch, timeoutMs)
    }
  }

  private sendAlone(peer: PeerLink, { call, resolve, reject }: Waiting, timeoutMs: number): void {
    this.callNow(peer, call, cellBytesOf(call[1]), timeoutMs).then(resolve, reject)
  }

  /**
   * Refuses cells for which the link has no space, as a busy replica would. Too much output would
   * close the link, and every request on it would fail.
   */
  private callNow(
    peer: PeerLink | undefined,
    call: BatchedCall,
    cellBytes: number,
    timeoutMs: number,
  ): Promise<unknown> {
    const neededBytes = cellBytes + Math.min(cellBytes, SPARED_BYTES_MAX)
    if (cellBytes === 0 || peer?.open !== true || peer.hasBudgetFor(neededBytes)) {
      return this.calls.call(peer, ...call, timeoutMs)
    }
    const message = `${peer.name}: too much output waits for it`
    return Promise.reject(new CassioError('CASSIO_OVERLOADED', message))
  }

  private async sendTogether(
    peer: PeerLink,
    batch: readonly Waiting[],
    timeoutMs: number,
  ): Promise<void> {
    try {
      const params = { calls: batch.map(({ call }) => call) }
      const bytes = batch.reduce((sum, { call }) => sum + cellBytesOf(call[1]), 0)
      const answers = await this.callNow(peer, ['serial-many', params], bytes, timeoutMs)
      if (!Array.isArray(answers) || answers.length !== batch.length) {
        throw new CassioError('CASSIO_PROTOCOL', `${peer.name}: the answer is malformed`)
      }
      batch.forEach((each, i) => {
        const answer = answers[i] as BatchedAnswer
        if ('result' in answer) each.resolve(answer.result)
        else if ('fault' in answer) each.reject(errorFromWire(answer.fault))
        else if (isAccept(each.call)) each.reject(leftOut(peer))
        else this.sendAlone(peer, each, timeoutMs)
      })
    } catch (error) {
      for (const { reject } of batch) reject(error)
    }
  }
}

/**
 * Serves calls that came in one message.
 * @param serve Answers one of them.
 * @param bytesMax The limit for all cells in the answer.
 * @throws CassioError CASSIO_INVALID.
 */
export async function serveTogether(
  params: unknown,
  serve: (method: string, params: unknown) => Promise<unknown>,
  bytesMax: number,
): Promise<readonly BatchedAnswer[]> {
  const { calls } = (params ?? {}) as { readonly calls?: unknown }
  const isValid =
    Array.isArray(calls) &&
    calls.length <= CALLS_MAX &&
    calls.every(
      (call) =>
        Array.isArray(call) && /^serial-(prepare|accept|accept-change|look|spread)$/.test(call[0]),
    )
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the batch of calls is malformed')
  const ended = await Promise.allSettled(
    (calls as readonly BatchedCall[]).map(([method, each]) => serve(method, each)),
  )
  let bytes = 0
  return ended.map((end) => {
    if (end.status === 'rejected') return { fault: errorToWire(faultOf(end.reason)) }
    const size = cellBytesOf(end.value)
    if (size > 0 && bytes + size > bytesMax) return { isLeft: true }
    bytes += size
    return { result: end.value }
  })
}

function isAccept([method]: BatchedCall): boolean {
  return method.startsWith('serial-accept')
}

/**
 * Earlier releases also leave out the answers to accepts. These must not be sent again: a replica
 * that has taken the cell may refuse it the second time, and the round would count as undone.
 */
function leftOut({ name }: PeerLink): CassioError {
  return new CassioError('CASSIO_OVERLOADED', `${name}: its answer was too large for this call`)
}

function faultOf(reason: unknown): CassioError {
  if (reason instanceof CassioError) return reason
  return new CassioError('CASSIO_INTERNAL', (reason as Error).message)
}

function parted(
  all: readonly Waiting[],
  { batchCalls, batchBytes }: PaxosTuning,
): readonly (readonly Waiting[])[] {
  const batches: Waiting[][] = [[]]
  let bytes = 0
  for (const each of all) {
    const size = cellBytesOf(each.call[1])
    if (batches.at(-1)!.length === batchCalls || bytes + size > batchBytes) {
      batches.push([])
      bytes = 0
    }
    batches.at(-1)!.push(each)
    bytes += size
  }
  return batches
}

function cellBytesOf(message: unknown): number {
  const { cell, difference } = (message ?? {}) as Readonly<Record<string, unknown>>
  const bytes = cell ?? difference
  return Buffer.isBuffer(bytes) ? bytes.length : 0
}
