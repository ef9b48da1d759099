import {
  bytesOf,
  type Element,
  type ScanInput,
  type ScanRead,
  type Steps,
} from '@cassiopeia/collections'
import { type ConcurrencyLimit, nextTurn, type Timers } from '@cassiopeia/env'
import { CassioError, DATA_TYPE_BYTES_MAX, sha256Hex, VALUE_BYTES_MAX } from '@cassiopeia/protocol'
import { ElementReader } from './element-reader'
import { OpenCollection, type ScanInputs } from './open-collection'

/** A scan that reads more than these limits is long, and is done in the background. */
export const SHORT_SCAN_ELEMENTS = 2_048
const SHORT_SCAN_BYTES = 2 * 1024 * 1024
/** A scan offers to pause by making an empty read, which counts as this many elements. */
const PAUSE_ELEMENTS = 512
/** Limits the scan results that one operation keeps. A result counts as the bytes read for it. */
const RESULTS_BYTES_MAX = 4 * VALUE_BYTES_MAX
/** A node runs this many long scans at a time. Each may collect `VALUE_BYTES_MAX`. */
export const LONG_SCANS_MAX = 2
/**
 * An operation runs again after its long scans, and should then ask for the same scans. If it asks
 * for different ones this many times in a row, their inputs depend on chance or time, and saved
 * results will never match. Its scans then run synchronously, however long they are.
 */
const MISSES_MAX = 3
/**
 * After each long scan, a script must run again from its start. If the script changes a collection
 * between scans, the saved results of the later scans are useless. So after this many long scans of
 * one collection, further scans of that collection run synchronously, unless the collection is too
 * large for one value.
 */
const REPEATS_MAX = 4

type Outcome = { readonly bytes: number } & ({ result: unknown } | { error: unknown })

export interface ScanPorts {
  readonly timers: Timers
  readonly time: { refresh(): number }
  /** Limits concurrent long scans. The deadlines of the running scans bound the wait. */
  readonly scanLimit: ConcurrencyLimit
  readonly shortScanElements: number
}

/**
 * Runs the scans of one operation (`Collection.scan`), such as LREM or HGETALL, without blocking
 * the event loop:
 *
 * 1. `scan` runs synchronously while it is short. If it gets long, it notes the scan and throws.
 * 2. `runWanted` does the noted scans in the background, page by page.
 * 3. The operation runs again, and `scan` returns the saved result. A result is looked up by the
 *    versions of the scan's collections and by its other inputs.
 */
export class LongScans {
  private outcomes = new Map<string, Outcome>()
  /** The outcomes that the current run has used, and the scans that it has asked for. */
  private used = new Map<string, Outcome>()
  private readonly wanted = new Map<string, () => Steps<unknown>>()
  private misses = 0
  /**
   * The `outline` (the part of its version that is cheap to compute) of each collection that had a
   * long scan. Scans of other collections have no saved result, so their inputs need no hashing.
   */
  private readonly outlines = new Set<string>()
  /** The number of long scans of each collection, by the id of its generation. */
  private readonly repeats = new Map<string, number>()

  constructor(private readonly ports: ScanPorts) {}

  /** Whether the current run needs a scan that has not run yet. */
  get isWanted(): boolean {
    return this.wanted.size > 0
  }

  /** Whether the current run has asked for a long scan, or has used the result of one. */
  get isUsed(): boolean {
    return this.wanted.size + this.used.size > 0
  }

  /** Whether a long scan has run to its end. */
  get hasRun(): boolean {
    return this.outcomes.size > 0
  }

  scan<Result>(inputs: ScanInputs, steps: () => Steps<Result>): Result {
    const [collection] = inputs
    const mayBeKnown = this.outcomes.size > 0 && this.outlines.has(collection.outline)
    const name = mayBeKnown ? nameOf(inputs) : undefined
    const outcome = name === undefined ? undefined : this.outcomes.get(name)
    if (outcome !== undefined) {
      this.used.set(name!, outcome)
      if ('error' in outcome) throw outcome.error
      return outcome.result as Result
    }
    const mayWait = this.misses < MISSES_MAX && !this.isRepeated(inputs)
    const running = steps()
    let [elements, bytes] = [0, 0]
    for (let step = running.next(); ; ) {
      if (step.done === true) return step.value
      const isLong = elements > this.ports.shortScanElements || bytes > SHORT_SCAN_BYTES
      if (isLong && mayWait) break
      const found = readNow(step.value)
      if ('names' in step.value && found.length === 0) elements += PAUSE_ELEMENTS
      else if (!(step.value.collection as OpenCollection).isNew) {
        elements += found.length
        bytes += bytesIn(step.value, found)
      }
      step = running.next(found)
    }
    const { id } = collection.generation
    const before = this.wanted.size
    this.wanted.set(name ?? nameOf(inputs), steps)
    this.repeats.set(id, (this.repeats.get(id) ?? 0) + this.wanted.size - before)
    this.outlines.add(collection.outline)
    throw new CassioError('CASSIO_OVERLOADED', 'the command must wait for a scan')
  }

  /** Call it before the operation runs again. */
  forget(): void {
    this.wanted.clear()
    this.used = new Map()
  }

  /**
   * Runs the scans that were asked for.
   * @param goesOn Called before each page, and after each read from the replicas. Once it has
   * returned false, no result may be used.
   * @throws CassioError like all reads.
   */
  async runWanted(deadlineMs: number, goesOn: () => boolean): Promise<void> {
    this.misses = this.used.size < this.outcomes.size ? this.misses + 1 : 0
    this.outcomes = new Map(this.used)
    let bytes = [...this.outcomes.values()].reduce((sum, each) => sum + each.bytes, 0)
    for (const [name, steps] of [...this.wanted]) {
      const outcome =
        bytes < RESULTS_BYTES_MAX
          ? await this.ports.scanLimit.run(() => this.run(steps(), deadlineMs, goesOn))
          : { bytes: 0, error: tooManyResults() }
      bytes += outcome.bytes
      this.outcomes.set(name, outcome)
    }
  }

  private isRepeated(inputs: ScanInputs): boolean {
    if (this.repeats.size === 0) return false
    return (
      (this.repeats.get(inputs[0].generation.id) ?? 0) >= REPEATS_MAX && inputs.every(fitsOneValue)
    )
  }

  private async run(
    running: Steps<unknown>,
    deadlineMs: number,
    goesOn: () => boolean,
  ): Promise<Outcome> {
    const { timers, time } = this.ports
    let found: unknown
    for (let bytes = 0; ; ) {
      if (time.refresh() >= deadlineMs) throw tooSlow()
      if (!goesOn()) return { bytes: 0, error: tooSlow() }
      let step: IteratorResult<ScanRead, unknown>
      try {
        step = running.next(found)
      } catch (error) {
        return { bytes: 0, error }
      }
      if (step.done === true) return { bytes: Math.min(bytes, VALUE_BYTES_MAX), result: step.value }
      // Each page gets a new reader, so that earlier pages do not stay in memory.
      const { source } = (step.value.collection as OpenCollection).lineage.reader
      const own = source.isOwnEnough() ? source.own : undefined
      const reader = new ElementReader({ ...source, own })
      let page = readNow(step.value, reader)
      if (!reader.hasGuessed) await nextTurn(timers)
      while (reader.hasGuessed && !(await reader.confirm(deadlineMs, goesOn))) {
        page = readNow(step.value, reader)
      }
      bytes += bytesIn(step.value, page)
      found = page
    }
  }
}

/** True unless the input is a collection too large for one value, at 4 extra bytes per item. */
function fitsOneValue(input: ScanInput): boolean {
  return !(input instanceof OpenCollection) || input.bytes + 4 * input.count <= DATA_TYPE_BYTES_MAX
}

function readNow(read: ScanRead, reader?: ElementReader): readonly unknown[] {
  const collection = read.collection as OpenCollection
  if ('range' in read) return collection.page(read.range, reader)
  return read.names.map((name) => collection.get(name, reader))
}

function bytesIn(read: ScanRead, found: readonly unknown[]): number {
  if ('range' in read) return bytesOf(found as readonly Element[])
  return (found as (Buffer | undefined)[]).reduce((sum, each) => sum + (each?.length ?? 0), 0)
}

function nameOf(inputs: readonly ScanInput[]): string {
  const nameOne = (input: ScanInput) => {
    if (input instanceof OpenCollection) return input.version
    return Buffer.isBuffer(input) ? sha256Hex(input) : JSON.stringify(`${typeof input} ${input}`)
  }
  return sha256Hex(inputs.map(nameOne).join())
}

function tooManyResults(): CassioError {
  const message = `a transaction can read ${RESULTS_BYTES_MAX} bytes of large collections`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', `${message}; split it`)
}

function tooSlow(): CassioError {
  const message = 'the command has not read enough of the collection in time'
  const advice = 'Ask for a part of the collection, or raise --resp-timeout-ms.'
  return new CassioError('CASSIO_TIMEOUT', message, { applied: 'none', advice })
}
