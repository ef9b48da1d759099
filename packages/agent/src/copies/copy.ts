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

/** A value as the body of an answer: text and bytes as they are, anything else as JSON. */
export interface StoredBody {
  readonly bytes: Buffer
  readonly type: string
  readonly stamp: string
  readonly notation: () => unknown
  /** Set if the copy has only the type and size of a large collection. These are then the body. */
  readonly collection?: CollectionInfo
}

/** After a gap a mirror needs up to 15 s to prove that it is current. */
const CATCH_UP_MS = 20_000
const LOOK_EVERY_MS_MAX = 100

/** One mirror of the agent. */
export class Copy {
  /** Whether the catalog and the indexes have had all its keys. */
  isComplete = false
  /** The last failure after which the mirror has continued. */
  problem: { readonly message: string; readonly atMs: number } | undefined

  constructor(
    readonly prefix: string,
    readonly mirror: Mirror,
  ) {}

  /** The SDK keeps this out of its public types, because cells are not part of its interface. */
  get cells(): CellMirror {
    return (this.mirror as unknown as { readonly cells: CellMirror }).cells
  }

  /** @throws HttpError 500 rather than let an incomplete copy pass for an empty one. */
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
    for (let looks = 0; ; looks += 1) {
      await sleep(timers, backoffMs(looks, 1, LOOK_EVERY_MS_MAX))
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

  /** The sorted keys that begin with `prefix`. */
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
