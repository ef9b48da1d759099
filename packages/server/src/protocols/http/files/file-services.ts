import { Files, type FoundFile } from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { NodeFileStore } from '../../../services/files/node-file-store'
import type { HttpServices } from '../exchange/services'

/** An upload needs five file chunks; a download needs three, plus one in the socket. */
const TRANSFER_BYTES = Object.freeze({ uploads: 2.5 * 1024 * 1024, downloads: 2 * 1024 * 1024 })

/** A download from an S3 bucket reads eight chunks ahead, so it counts as this many downloads. */
const BUCKET_DOWNLOAD_WEIGHT = 3

/** A small file counts as a part of a download: one of 32 for each 32 KiB, which are held twice. */
function weightOf(size: number): number {
  return Math.min(1, (Math.floor(size / (32 * 1024)) + 1) / 32)
}

/** Limits concurrent uploads and downloads by the memory that they need. */
export class FileServices {
  readonly files: Files
  private readonly busy = { uploads: 0, downloads: 0 }

  constructor(readonly services: HttpServices) {
    this.files = new Files(new NodeFileStore(services.node))
    services.node.budgets.meters.add({
      uploads: () => this.busy.uploads * TRANSFER_BYTES.uploads,
      downloads: () => this.busy.downloads * TRANSFER_BYTES.downloads,
    })
  }

  /**
   * Runs an upload.
   * @throws CassioError CASSIO_OVERLOADED if too many uploads are in progress.
   */
  upload<Result>(run: () => Promise<Result>): Promise<Result> {
    return this.counted('uploads', 1, run)
  }

  /**
   * @param run Gets the file. Its `inBucket` flag (read far ahead) is cleared if memory is short.
   * @throws CassioError CASSIO_OVERLOADED if there are too many downloads.
   */
  download(file: FoundFile, run: (file: FoundFile) => Promise<void>): Promise<void> {
    const hasMemory = this.busy.downloads + BUCKET_DOWNLOAD_WEIGHT <= this.maxOf('downloads') / 2
    const inBucket = file.record.inBucket === true && hasMemory
    const read = () => run({ ...file, record: { ...file.record, inBucket } })
    const weight = inBucket ? BUCKET_DOWNLOAD_WEIGHT : weightOf(file.record.size)
    return this.counted('downloads', weight, read)
  }

  private maxOf(what: keyof FileServices['busy']): number {
    return Math.floor(this.services.node.settings.memory.limits[what] / TRANSFER_BYTES[what])
  }

  private async counted<Result>(
    what: keyof FileServices['busy'],
    weight: number,
    run: () => Promise<Result>,
  ): Promise<Result> {
    const { busy } = this
    const max = this.maxOf(what)
    if (busy[what] >= max) {
      throw new CassioError('CASSIO_OVERLOADED', `this node already has ${max} ${what} in progress`)
    }
    busy[what] += weight
    try {
      return await run()
    } finally {
      busy[what] -= weight
    }
  }
}
