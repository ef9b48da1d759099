import type { KeyReader, StoredRequest, TransferRequest } from '@cassiopeia/backup'
import type { ClientFiles, ScanEntry, StagedCollection, WriteReceipt } from '@cassiopeia/client'
import type { ClusterMap } from '@cassiopeia/protocol'

export type { StoredRequest, TransferRequest }

export interface TransferWrite extends TransferRequest {
  readonly expiresAtMs?: number
  readonly ttlMs?: number
  readonly timestamp?: string
}

export interface TransferScan extends StoredRequest {
  readonly keyEncoding: 'buffer'
  readonly prefix?: string | Buffer
  readonly after?: string | Buffer
}

/** The methods of `CassioClient` that transfers need. */
export interface TransferClient extends KeyReader {
  set(key: string | Buffer, value: unknown, options: TransferWrite): Promise<WriteReceipt>
  scan(options: TransferScan): AsyncIterable<ScanEntry<unknown, Buffer>>
  stage(key: string | Buffer): Pick<StagedCollection, keyof StagedCollection>
  where(key: string | Buffer): { readonly partition: number }
  clusterMap(): Pick<ClusterMap, 'clusterId' | 'partitionBits'>
}

/** The part of `CassioClient` that file transfers need. */
export interface FilesClient {
  readonly files: Pick<ClientFiles, 'put' | 'get' | 'info'>
}

/** The methods of `CassioClient` that an import from Redis needs. */
export interface CopyTarget
  extends Pick<TransferClient, 'set' | 'getEntry' | 'itemPages' | 'stage'> {
  clusterMap(): Pick<ClusterMap, 'clusterId'>
  del(key: Buffer, options: TransferRequest): Promise<unknown>
  keys(options: {
    readonly keyEncoding: 'buffer'
    readonly prefix: string
    readonly after?: Buffer
  }): AsyncIterable<Buffer>
}
