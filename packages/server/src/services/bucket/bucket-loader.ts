import type { ChunkName } from '@cassiopeia/files'
import type { BucketCounts, Finding } from '@cassiopeia/kv'
import { type FilesLoad, LOCAL_FILES } from '@cassiopeia/protocol'
import type { BucketService, BucketServiceParts } from './bucket-service'
import type { ProbeAnswer } from './shared-bucket'

/**
 * Lazily loads the code for files in a bucket. It is loaded if this node has `--files`, or when a
 * file's chunk is first found missing on the replicas. Reading works without `--files`, because a
 * file's `CopyRecord` contains the bucket's address.
 */
export class BucketLoader {
  private service: BucketService | undefined
  private isClosed = false

  constructor(private readonly parts: BucketServiceParts) {}

  /** Undefined until the code is loaded. */
  get counts(): BucketCounts | undefined {
    return this.service?.counts
  }

  /** Finds a chunk that the replicas do not have. See `BucketReader.read`. */
  read(name: ChunkName, deadlineMs: number): Promise<Buffer | undefined> {
    return this.loaded().read(name, deadlineMs)
  }

  /** Answers the call `bucket-probe`. */
  readProbe(from: string, params: unknown): Promise<ProbeAnswer> {
    return this.loaded().shared.answer(from, params)
  }

  /** Call it once a second. */
  tick(nowMs: number): void {
    const { node, membership } = this.parts
    if (node.settings.filesSetting === undefined || membership.view === undefined) return
    this.loaded().tick(membership.view, nowMs)
  }

  /** Returns the bucket's load report for heartbeats; undefined without `--files`. */
  load(): FilesLoad | undefined {
    return this.parts.node.settings.filesSetting && this.service?.load()
  }

  findings(nowMs: number): readonly Finding[] {
    const { view } = this.parts.membership
    const problem = view && (this.service?.problem(view, nowMs) ?? this.missingFlag())
    const node = this.parts.node.settings.advertise
    return problem === undefined ? [] : [{ kind: 'files', node, ...problem }]
  }

  close(): void {
    this.isClosed = true
    this.service?.close()
  }

  private missingFlag(): Pick<Finding, 'message' | 'advice'> | undefined {
    const { node, membership } = this.parts
    const address = membership.view?.map.files?.address ?? LOCAL_FILES
    if (address === LOCAL_FILES || node.settings.filesSetting !== undefined) return undefined
    return {
      message: `it has no --files, so it reads files from ${address} but moves none there`,
      advice: `Restart it with --files ${address}. To leave the bucket, give all nodes --files local.`,
    }
  }

  private loaded(): BucketService {
    const code = require('./bucket-service') as typeof import('./bucket-service')
    this.service ??= new code.BucketService(this.parts)
    if (this.isClosed) this.service.close()
    return this.service
  }
}
