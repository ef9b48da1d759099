import { Files, type FoundFile } from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { NodeFileStore } from '../../../services/files/node-file-store'
import type { Exchange } from '../exchange/exchange'
import { CallerGone } from '../exchange/http-session'
import type { HttpServices } from '../exchange/services'

/** An upload needs five file chunks; a download needs three, plus one in the socket. */
const TRANSFER_BYTES = Object.freeze({ uploads: 2.5 * 1024 * 1024, downloads: 2 * 1024 * 1024 })

/** A download from an S3 bucket reads eight chunks ahead, so it counts as this many downloads. */
const BUCKET_DOWNLOAD_WEIGHT = 3

/** A small file counts as a part of a download: one of 32 for each 32 KiB, which are held twice. */
function weightOf(size: number): number {
  return Math.min(1, (Math.floor(size / (32 * 1024)) + 1) / 32)
}

type Transfers = keyof typeof TRANSFER_BYTES

/**
 * Limits concurrent uploads and downloads by the memory that they need. A transfer above the limit
 * waits for its turn, for as long as a request may take.
 */
export class FileServices {
  readonly files: Files
  private readonly busy = { uploads: 0, downloads: 0 }
  /** The functions that begin the waiting transfers, the oldest first. */
  private readonly waiting = { uploads: new Set<() => void>(), downloads: new Set<() => void>() }

  constructor(readonly services: HttpServices) {
    this.files = new Files(new NodeFileStore(services.node))
    services.node.budgets.meters.add({
      uploads: () => this.busy.uploads * TRANSFER_BYTES.uploads,
      downloads: () => this.busy.downloads * TRANSFER_BYTES.downloads,
    })
  }

  /**
   * Runs an upload.
   * @throws CassioError CASSIO_OVERLOADED if too many uploads are in progress; CallerGone.
   */
  upload<Result>(exchange: Exchange, run: () => Promise<Result>): Promise<Result> {
    return this.counted(exchange, 'uploads', 1, run)
  }

  /**
   * @param run Gets the file. Its `inBucket` flag (read far ahead) is cleared if memory is short.
   * @throws CassioError CASSIO_OVERLOADED if there are too many downloads; CallerGone.
   */
  download(
    exchange: Exchange,
    file: FoundFile,
    run: (file: FoundFile) => Promise<void>,
  ): Promise<void> {
    const hasMemory = this.busy.downloads + BUCKET_DOWNLOAD_WEIGHT <= this.maxOf('downloads') / 2
    const inBucket = file.record.inBucket === true && hasMemory
    const read = () => run({ ...file, record: { ...file.record, inBucket } })
    const weight = inBucket ? BUCKET_DOWNLOAD_WEIGHT : weightOf(file.record.size)
    return this.counted(exchange, 'downloads', weight, read)
  }

  private maxOf(what: Transfers): number {
    return Math.floor(this.services.node.settings.memory.limits[what] / TRANSFER_BYTES[what])
  }

  private async counted<Result>(
    exchange: Exchange,
    what: Transfers,
    weight: number,
    run: () => Promise<Result>,
  ): Promise<Result> {
    const { busy } = this
    const max = this.maxOf(what)
    if (busy[what] < max) busy[what] += weight
    else await this.untilCounted(exchange, what, weight)
    try {
      return await run()
    } finally {
      busy[what] -= weight
      for (const begin of this.waiting[what]) {
        if (busy[what] >= max) break
        begin()
      }
    }
  }

  /** Resolves once another transfer has ended, and this one is counted in its place. */
  private untilCounted(exchange: Exchange, what: Transfers, weight: number): Promise<void> {
    const { settings, transport } = this.services.node
    return new Promise((resolve, reject) => {
      const endWait = (error?: Error) => {
        if (!this.waiting[what].delete(begin)) return
        timer.cancel()
        if (error !== undefined) return reject(error)
        this.busy[what] += weight
        resolve()
      }
      const begin = () => endWait()
      const timer = transport.timers.after(settings.respTimeoutMs, () => {
        const message = `this node already has ${this.maxOf(what)} ${what} in progress`
        endWait(new CassioError('CASSIO_OVERLOADED', message))
      })
      this.waiting[what].add(begin)
      exchange.whenOver(() => endWait(new CallerGone()))
    })
  }
}
