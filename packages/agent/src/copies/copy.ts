import type { Mirror, StoredValue } from '@cassiopeia/client'
import { backoffMs, type Ports, sleep } from '@cassiopeia/env'
import { type Mirror as CellMirror, nameOfKey } from '@cassiopeia/mirror'
import {
  CELL_STAMP_AT,
  type CollectionInfo,
  cellKind,
  cellValue,
  formatStamp,
  omittedIn,
  ValueKind,
  valueNotation,
} from '@cassiopeia/protocol'
import { HttpError } from '../http/exchange'

/** A value as an HTTP body: text and bytes as they are, anything else as JSON. */
export interface StoredBody {
  readonly bytes: Buffer
  readonly type: string
  readonly stamp: string
  /** Returns the value in a form for `JSON.stringify`. */
  readonly notation: () => unknown
  /** Set for a large collection: only its type and size are mirrored, and they form the body. */
  readonly collection?: CollectionInfo
}

/** The time limit of `catchUp`. A mirror that has missed changes needs up to 15 s. */
const CATCH_UP_MS = 20_000
const POLL_MS_MAX = 100

/** One of the agent's mirrors (a live local copy of a key prefix), as the routes read it. */
export class Copy {
  /** Whether all the mirror's keys have been applied to the catalog and the indexes. */
  isComplete = false
  /** The last failure that did not stop the mirror. */
  problem: { readonly message: string; readonly atMs: number } | undefined

  constructor(
    readonly prefix: string,
    readonly mirror: Mirror,
  ) {}

  /** The mirror's raw cells. The SDK's public types hide them, so a cast is needed. */
  get cells(): CellMirror {
    return (this.mirror as unknown as { readonly cells: CellMirror }).cells
  }

  /** @throws HttpError 500 if the copy is incomplete, so that it is not mistaken for empty. */
  requireComplete(): void {
    const { error } = this.mirror
    if (error !== undefined) throw error
    if (this.isComplete) return
    const why = this.problem === undefined ? '' : `: ${this.problem.message}`
    throw new HttpError(500, `this agent does not have all keys of ${this.prefix} yet${why}`)
  }

  /** Waits until the copy has every write acknowledged before the call. @throws HttpError 500. */
  async catchUp({ clock, timers }: Pick<Ports, 'clock' | 'timers'>): Promise<void> {
    const startMs = clock.monotonicMs()
    this.cells.catchUp()
    for (let polls = 0; ; polls += 1) {
      await sleep(timers, backoffMs(polls, 1, POLL_MS_MAX))
      const passedMs = clock.monotonicMs() - startMs
      if (this.isComplete && this.mirror.staleMs <= Math.ceil(passedMs)) return
      if (this.mirror.error !== undefined) throw this.mirror.error
      if (passedMs < CATCH_UP_MS) continue
      throw new HttpError(500, `the copy of ${this.prefix} cannot catch up with the cluster`)
    }
  }

  headers(): Record<string, number> {
    const { staleMs } = this.mirror
    return Number.isFinite(staleMs) ? { 'X-Cassio-Stale-Ms': staleMs } : {}
  }

  keys(prefix: string): string[] {
    return [...this.mirror.keys()].filter((key) => key.startsWith(prefix)).sort()
  }

  stored(key: string): StoredBody | undefined {
    const cell = this.cells.cell(nameOfKey(Buffer.from(key)))
    if (cell === undefined) return undefined
    const [kind, bytes] = [cellKind(cell, 0), cellValue(cell, 0)]
    const notation = () => valueNotation(kind, bytes)
    const rest = { stamp: formatStamp(cell, CELL_STAMP_AT), notation }
    const collection = omittedIn(kind, bytes)
    if (collection !== undefined) {
      const body = Buffer.from(JSON.stringify({ collection }))
      return { bytes: body, type: 'application/json', collection, ...rest }
    }
    if (kind === ValueKind.text) return { bytes, type: 'text/plain; charset=utf-8', ...rest }
    if (kind === ValueKind.bytes || kind === ValueKind.untyped) {
      return { bytes, type: 'application/octet-stream', ...rest }
    }
    return { bytes: Buffer.from(JSON.stringify(notation())), type: 'application/json', ...rest }
  }
}

/** The bytes that `Copy.stored` gives for the same value. */
export function bodyOf({ kind, bytes }: StoredValue): Buffer {
  if (kind !== 'messagePack' && kind !== 'dataType') return bytes
  return Buffer.from(JSON.stringify(valueNotation(ValueKind[kind], bytes)))
}
