// biome-ignore lint/style/noRestrictedImports: it only sets a limit, and reaches nothing outside
import { setMaxListeners } from 'node:events'
import type { Bucket } from '@cassiopeia/bucket'
import { type Ports, Sleeper, tuningOf } from '@cassiopeia/env'
import type { ChunkName } from '@cassiopeia/files'
import {
  BUCKET_MOVER_BYTES,
  BUCKET_READS_BYTES_MIN,
  type BucketCounts,
  type ClusterView,
  type Finding,
  type MemberLoads,
  type Membership,
  type NodeContext,
  type PeerCalls,
  RequestBudget,
} from '@cassiopeia/kv'
import {
  CassioError,
  type FilesLoad,
  type FilesProgress,
  type FilesSetting,
} from '@cassiopeia/protocol'
import { hasTurn } from '../files/file-sweeper'
import { NodeFileStore, ReplicaFileStore } from '../files/node-file-store'
import { BucketReader } from './bucket-reader'
import { FILE_BYTES_MIN, isSameSetting } from './copy-core'
import { MoverPass } from './mover-pass'
import { SettingAgreement } from './setting-agreement'
import { SharedBucket } from './shared-bucket'

/**
 * A *pass* surveys all files, and then moves those that are in the wrong place. The pause between
 * passes is this multiple of the survey's duration, within the two limits below.
 */
const PAUSE_FACTOR = 10
const PAUSE_MIN_MS = 10_000
const PAUSE_MAX_MS = 3_600_000
/** Limits the pause after each step of a pass. A longer step has mostly waited for the bucket. */
const REST_MAX_MS = 1_000
/** Members that disagree on `--files` are reported only after this uptime, to let nodes start. */
const AGREEMENT_MS = 30_000
/** A failed read is reported for this long, unless a later one succeeds. */
const READ_FAILURE_MS = 600_000
/** Limits the open buckets. Their addresses come from stored records, so there may be many. */
const BUCKETS_MAX = 16
/** Limits the text of a reported problem. Other nodes drop texts of over 1,000 characters. */
const REASON_LENGTH_MAX = 900

export interface BucketServiceParts {
  readonly node: NodeContext
  readonly membership: Membership
  readonly loads: Pick<MemberLoads, 'of' | 'refresh' | 'generationOf'>
  readonly calls: Pick<PeerCalls, 'call'>
  readonly ports: Ports
}

interface Failure {
  readonly message: string
  readonly advice: string
}

/**
 * Keeps the content of large files in a bucket.
 *
 * - `SettingAgreement` brings `--files` into the cluster map.
 * - `SharedBucket` checks that the address means the same bucket to all members.
 * - `MoverPass` walks all files, `copy-core.ts` decides on each, and `FileMover` takes the steps.
 * - `BucketReader` finds the chunks that the replicas no longer have.
 *
 * Passes are run by the node whose turn it is to sweep uploads (`hasTurn`), unless another node is
 * still in a pass. That only avoids duplicate work: several movers at a time are safe.
 */
export class BucketService {
  readonly counts = { outBytes: 0, backBytes: 0, readBytes: 0, failures: 0 } satisfies BucketCounts
  readonly shared: SharedBucket
  private readonly reader: BucketReader
  private readonly agreement: SettingAgreement | undefined
  private readonly buckets = new Map<string, Bucket>()
  private readonly stopping = new AbortController()
  private readonly sleeper: Sleeper
  private readonly fileBytesMin: number
  private readonly pauseMinMs: number
  private readonly startedMs: number
  private isMoving = false
  private nextPassAtMs = 0
  /** The setting for which the latest pass began. */
  private passSetting: FilesSetting | undefined
  private progress: FilesProgress | undefined
  private moveFailure: Failure | undefined
  private readFailure: (Failure & { readonly atMs: number }) | undefined

  constructor(private readonly parts: BucketServiceParts) {
    const { node, ports } = parts
    const { memory, filesSetting: wanted } = node.settings
    const { signal } = this.stopping
    // Each request to a bucket listens to this signal, and Node warns above ten listeners.
    setMaxListeners(0, signal)
    const nowMs = () => node.transport.time.refresh()
    const { bucketAt } = this
    const readBytes = Math.max(
      BUCKET_READS_BYTES_MIN,
      (memory.limits.bucket ?? 0) - BUCKET_MOVER_BYTES,
    )
    const budget = new RequestBudget(readBytes, ports.timers, nowMs)
    node.budgets.meters.add({ bucket: () => budget.bytes })
    const store = new ReplicaFileStore(node)
    const onFetched = (bytes: number, error?: CassioError) => this.onFetched(bytes, error)
    const clusterId = () => node.view.map.clusterId
    this.reader = new BucketReader({ store, budget, signal, clusterId, nowMs, bucketAt, onFetched })
    const shared = new SharedBucket({ ...parts, random: ports.random, signal, nowMs, bucketAt })
    this.shared = shared
    this.agreement = wanted && new SettingAgreement({ ...parts, wanted, shared, signal, bucketAt })
    this.sleeper = new Sleeper(ports.timers)
    this.fileBytesMin = tuningOf(ports).threshold('files.bucket-bytes', FILE_BYTES_MIN, 1)
    this.pauseMinMs = tuningOf(ports).threshold('files.pass-pause-ms', PAUSE_MIN_MS, 1)
    this.startedMs = nowMs()
  }

  read(name: ChunkName, deadlineMs: number): Promise<Buffer | undefined> {
    return this.reader.read(name, deadlineMs)
  }

  /** Call it once a second. */
  tick(view: ClusterView, nowMs: number): void {
    const { node } = this.parts
    if (this.agreement === undefined || this.stopping.signal.aborted) return
    this.agreement.tick(view, nowMs)
    const setting = view.map.files
    if (setting === undefined || this.isMoving || node.settings.readOnly) return
    if (!hasTurn(view, node.wallMs())) {
      // Another node has the turn now, and reports whatever still fails.
      this.moveFailure = undefined
      return
    }
    if (nowMs < this.nextPassAtMs && isSameSetting(setting, this.passSetting)) return
    this.passSetting = setting
    void this.runPass(view)
  }

  /** Returns the bucket's load report for this node's heartbeats. */
  load(): FilesLoad {
    const { progress, isMoving } = this
    const offer = this.agreement?.offer
    return { isMoving, ...(offer && { offer }), ...(progress && { progress }) }
  }

  /** The most urgent problem of this node; undefined if it has none. */
  problem(view: ClusterView, nowMs: number): Pick<Finding, 'message' | 'advice'> | undefined {
    const { agreement, readFailure, moveFailure } = this
    const report = (what: string, failure: Failure) => ({
      message: `${what}: ${failure.message}`.slice(0, REASON_LENGTH_MAX),
      advice: failure.advice,
    })
    if (readFailure !== undefined && nowMs - readFailure.atMs < READ_FAILURE_MS) {
      return report('downloads fail', readFailure)
    }
    if (agreement?.failure) return report('it cannot use its --files', agreement.failure)
    if (moveFailure !== undefined) return report('files stay where they are', moveFailure)
    const obstacle = nowMs - this.startedMs > AGREEMENT_MS ? agreement?.obstacle(view) : undefined
    return obstacle && { ...obstacle, message: obstacle.message.slice(0, REASON_LENGTH_MAX) }
  }

  close(): void {
    this.stopping.abort()
    this.sleeper.wake()
  }

  private readonly bucketAt = (address: string): Bucket => {
    const { buckets } = this
    const { ports } = this.parts
    const known = buckets.get(address)
    if (known !== undefined) return known
    const { openBucket } = require('@cassiopeia/bucket') as typeof import('@cassiopeia/bucket')
    const bucket = openBucket(address, ports, { variables: ports.variables })
    if (buckets.size === BUCKETS_MAX) buckets.clear()
    buckets.set(address, bucket)
    return bucket
  }

  private onFetched(bytes: number, error: CassioError | undefined): void {
    this.counts.readBytes += bytes
    if (error !== undefined) this.counts.failures += 1
    const atMs = this.parts.node.nowMs()
    this.readFailure = error && { message: error.message, advice: error.advice, atMs }
  }

  private async runPass(view: ClusterView): Promise<void> {
    const { node, loads } = this.parts
    const { time } = node.transport
    let surveyMs = 0
    let failure: Failure | undefined
    const onFailed = ({ message, advice }: CassioError, sha256?: Buffer) => {
      const file = sha256 === undefined ? '' : ` (file ${sha256.toString('hex')})`
      this.counts.failures += 1
      failure = { message: message + file, advice }
      this.moveFailure = failure
    }
    this.isMoving = true
    try {
      await loads.refresh()
      if (view.everyone.some((seat) => this.movesElsewhere(view, seat))) return
      const pass = this.newPass(view, onFailed)
      const beganMs = time.refresh()
      const hasWork = await pass.survey()
      surveyMs = time.refresh() - beganMs
      this.publish(pass)
      if (hasWork) await pass.work().finally(() => this.publish(pass))
      await this.shared.watch(node.view.map.files!.address)
      this.moveFailure = failure
    } catch (error) {
      if (this.stopping.signal.aborted) return
      if (!(error instanceof CassioError)) throw error
      onFailed(error)
    } finally {
      this.isMoving = false
      const pauseMs = Math.min(PAUSE_MAX_MS, Math.max(this.pauseMinMs, surveyMs * PAUSE_FACTOR))
      this.nextPassAtMs = time.nowMs + pauseMs
    }
  }

  private movesElsewhere(view: ClusterView, seat: number): boolean {
    if (seat === view.ownIndex || !view.isLive(seat)) return false
    return this.parts.loads.of(view.map.seats[seat]!)?.files?.isMoving === true
  }

  private newPass(
    view: ClusterView,
    onFailed: (error: CassioError, sha256?: Buffer) => void,
  ): MoverPass {
    const { node } = this.parts
    const { time } = node.transport
    const pass: MoverPass = new MoverPass({
      store: new NodeFileStore(node),
      clusterId: view.map.clusterId,
      fileBytesMin: this.fileBytesMin,
      signal: this.stopping.signal,
      setting: () => node.view.map.files!,
      bucketAt: this.bucketAt,
      onFailed,
      requireShared: (address) => this.shared.require(address),
      paced: async (kind, bytes, run) => {
        this.publish(pass)
        const beganMs = time.refresh()
        const isDone = await run()
        if (isDone && kind === 'copy') this.counts.outBytes += bytes
        if (isDone && kind === 'restore') this.counts.backBytes += bytes
        await this.rest(bytes, time.refresh() - beganMs)
        return isDone
      },
    })
    return pass
  }

  /** Sleeps after a step, to respect the rate limit, and to leave half of the time to clients. */
  private async rest(bytes: number, tookMs: number): Promise<void> {
    const { node } = this.parts
    if (this.stopping.signal.aborted) return
    // Only one member moves files at a time, so a lane may use its whole machine's rate.
    const { moveBytesPerSecondMax, lane } = node.settings
    const forRateMs = (bytes * 1_000) / (moveBytesPerSecondMax * (lane?.cores ?? 1)) - tookMs
    const forClientsMs = node.coordinator.unanswered > 0 ? Math.min(tookMs, REST_MAX_MS) : 0
    await this.sleeper.sleep(Math.max(forRateMs, forClientsMs))
  }

  private publish({ counts }: MoverPass): void {
    this.progress = { ...counts, atMs: Math.floor(this.parts.node.wallMs()) }
  }
}
