import type { StoredValue } from '@cassiopeia/client'
import type { CollectionPart, ContentPart, KeyFacts, SavedFile } from '../contents/contents'
import { DamagedCollection } from '../contents/saved-collection'
import { InFlightCalls } from '../copy/in-flight-calls'
import type { SavedPoint } from '../repository/saved-point'
import type { Change, Changes, Mode } from './changes'
import { FileRestorer } from './file-restorer'
import { KeyRestorer } from './key-restorer'
import type { RestoredKeyspaces } from './restored-keyspaces'
import type { Target } from './target'

/** The most concurrent calls when calls read or use Paxos. Both cost more than a plain write. */
const COMPARING_CALLS_MAX = 256
/** A backup is read in parts. At most this many have calls in progress, to bound memory. */
const OPEN_PARTS_MAX = 32
/** A file needs a transaction, so it counts at least this much in the budget of bytes in flight. */
const FILE_WEIGHT_MIN = 128 * 1024
/** A file counts at most this much, because an upload has only a few chunks in flight. */
const FILE_WEIGHT_MAX = 4 * 1024 * 1024

/** A position in a backup's contents. Everything up to that position has been restored. */
export interface Checkpoint {
  /** The `position` of the last restored part; undefined if there is none yet. */
  readonly after: string | undefined
  /** The total size of the chunked files up to that position. */
  readonly fileBytes: number
}

export interface WriterParts {
  readonly target: Target
  readonly point: SavedPoint
  readonly keyspaces: RestoredKeyspaces
  readonly restoreId: string
}

/** Writes a backup's contents to the cluster, or only compares them, with concurrent calls. */
export class ContentsWriter {
  readonly files: FileRestorer
  /** By the keyspace's id in the backup. */
  private readonly keys = new Map<number, KeyRestorer>()
  private readonly inFlight: InFlightCalls
  /** The parts after the checkpoint. Calls are numbered; `number` is the part's last call. */
  private readonly open: { readonly number: number; readonly checkpoint: Checkpoint }[] = []
  private number = 0
  private share = 0
  /** The bytes of files in all parts given to `take`, and how many of them have been processed. */
  private takenFileBytes: number
  private passedFileBytes: number

  constructor(
    private readonly parts: WriterParts,
    private readonly mode: Mode,
    private readonly changes: Changes,
    private reached: Checkpoint,
  ) {
    const { target, point, keyspaces, restoreId } = parts
    for (const [id, destination] of keyspaces.all) {
      // A keyspace that this run creates has nothing to compare.
      const isBlind = mode.isBlind || destination.found === undefined
      const onOtherSchema = () => changes.leftOut.sqlSchemas.push(destination.name)
      this.keys.set(id, new KeyRestorer(target, destination, { ...mode, isBlind }, onOtherSchema))
    }
    this.files = new FileRestorer(target, point, mode, restoreId, (bytes) => {
      this.passedFileBytes += bytes
    })
    const isPlain = mode.isBlind && !mode.onlyMissing
    this.inFlight = new InFlightCalls(target.retryPolicy, isPlain ? undefined : COMPARING_CALLS_MAX)
    this.takenFileBytes = reached.fileBytes
    this.passedFileBytes = reached.fileBytes
  }

  get checkpoint(): Checkpoint {
    const { open, inFlight } = this
    while (open.length > 0 && open[0]!.number <= inFlight.doneUpTo) {
      this.reached = open.shift()!.checkpoint
    }
    return this.reached
  }

  /** Roughly how much is done, from 0 to 1. */
  get done(): number {
    const { bytes, fileBytes } = this.parts.point
    const passed = this.share * (bytes - fileBytes) + this.passedFileBytes
    return Math.min(1, Math.max(0, passed / Math.max(1, bytes)))
  }

  /** Resolves when the part's calls have begun. @throws the error of any earlier call. */
  async take(part: ContentPart): Promise<void> {
    const { target } = this.parts
    const { inFlight, open } = this
    target.checkRunning()
    target.retryPolicy.succeeded()
    if (part.type === 'keys') {
      for (const saved of part.keys) {
        if (!inFlight.mayStart('')) await inFlight.untilMayStart('')
        this.startKey(saved, saved.value)
      }
    } else if (part.type === 'files') {
      for (const saved of part.files) {
        await inFlight.untilMayStart('')
        this.startFile(saved)
      }
    } else {
      await inFlight.untilMayStart('')
      await this.takeCollection(part)
    }
    this.share = part.share
    const checkpoint = { after: part.position, fileBytes: this.takenFileBytes }
    open.push({ number: this.number, checkpoint })
    if (this.checkpoint !== checkpoint && open.length >= OPEN_PARTS_MAX) await inFlight.settled()
  }

  /** Resolves when all parts are in the cluster. */
  async finish(): Promise<void> {
    await this.inFlight.settled()
    this.share = 1
  }

  /** Restores a collection. A damaged one is skipped, as a later backup would be no better. */
  private async takeCollection(part: CollectionPart): Promise<void> {
    try {
      const whole = await part.whole()
      if (whole !== undefined) this.startKey(part, whole)
      else this.countKey(part, await this.keys.get(part.keyspaceId)!.restorePages(part), part.bytes)
    } catch (error) {
      if (!(error instanceof DamagedCollection)) throw error
      const keyspace = this.parts.keyspaces.all.get(part.keyspaceId)!.name
      this.changes.leftOut.collections.push({ keyspace, key: part.key.toString() })
    }
  }

  private startKey(saved: KeyFacts, value: StoredValue): void {
    const bytes = saved.key.length + value.bytes.length
    const keys = this.keys.get(saved.keyspaceId)!
    this.start(bytes, () =>
      keys.restore(saved, value).then((change) => this.countKey(saved, change, bytes)),
    )
  }

  private startFile(saved: SavedFile): void {
    const { size, upload } = saved.record
    const isInPlace = upload.length > 0 && this.parts.point.isInPlace(upload)
    if (upload.length > 0 && !isInPlace) this.takenFileBytes += size
    if (isInPlace && this.mode.trial !== undefined) {
      this.mode.trial.onFileInPlace(saved.copy)
      return
    }
    const restore = async () => {
      const change = await this.files.restore(saved)
      if (change === 'gone') this.changes.leftOut.files += 1
      else if (change === 'unchecked') {
        this.changes.uncheckedFiles += 1
        this.count('files', 'added', 0)
      } else this.count('files', change, isInPlace ? 0 : size)
    }
    const weight = Math.min(FILE_WEIGHT_MAX, Math.max(FILE_WEIGHT_MIN, size))
    this.start(weight, restore, upload.length > 0 ? 0 : size)
  }

  /** Each call gets a unique name, so none waits for another: a backup has each key only once. */
  private start(bytes: number, call: () => Promise<void>, sentBytes = bytes): void {
    this.number += 1
    this.inFlight.start(String(this.number), this.number, bytes, call, sentBytes)
  }

  /** Counts a key. A test of a backup counts a key that has since expired as 'unchanged'. */
  private countKey(
    { expiresAtMs = Infinity }: KeyFacts,
    change: Change | 'held',
    bytes: number,
  ): void {
    const { trial, isDry } = this.mode
    const hasExpired = isDry && trial && expiresAtMs <= this.parts.target.ports.clock.wallMs()
    this.count('keys', hasExpired ? 'unchanged' : change, bytes)
  }

  private count(what: 'keys' | 'files', change: Change | 'held', bytes: number): void {
    if (change === 'held') this.changes.leftOut.held += 1
    else this.changes[what][change] += 1
    if (change !== 'unchanged' && change !== 'held') this.changes.bytes += bytes
  }
}
