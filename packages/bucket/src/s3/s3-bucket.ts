import type { HttpClientResponse } from '@cassiopeia/env'
import {
  type BucketAddress,
  CassioError,
  formatBucketAddress,
  hideFields,
} from '@cassiopeia/protocol'
import {
  type Bucket,
  type BucketCallOptions,
  type GetOptions,
  type ListedObject,
  OBJECT_BYTES_MAX,
} from '../bucket'
import { checkFolder, checkName, checkObject, isOwnName } from '../names'
import { errorCodeOf } from './failures'
import { type S3Ports, S3Requests } from './s3-requests'
import type { Variables } from './settings'
import { elementsOf, textOf } from './xml'

/** The size limit of a listing's page: up to 1,000 keys of 1,024 bytes, plus XML escapes. */
const LISTING_BYTES_MAX = 8 * 1024 * 1024
const NO_RESULT = Object.freeze({ result: undefined })

/** Uses four requests of S3: PutObject, GetObject, ListObjectsV2 and DeleteObject. */
export class S3Bucket implements Bucket {
  readonly address: string
  private readonly prefix: string
  private readonly requests: S3Requests

  constructor(address: BucketAddress & { kind: 's3' }, variables: Variables, ports: S3Ports) {
    hideFields<S3Bucket>(this, ['address'])
    this.address = formatBucketAddress(address)
    this.prefix = address.prefix
    this.requests = new S3Requests(address.bucket, variables, ports)
  }

  async put(name: string, body: Buffer, options: BucketCallOptions = {}): Promise<void> {
    checkObject(name, body)
    // S3 always sends an ETag. A 200 without it comes from some other web server.
    const accept = ({ status, headers }: HttpClientResponse) =>
      status === 200 && headers.etag !== undefined ? NO_RESULT : undefined
    await this.requests.send(
      { method: 'PUT', ...this.about('write', name), bytesMax: 0, body, accept },
      options,
    )
  }

  async get(name: string, options: GetOptions = {}): Promise<Buffer | undefined> {
    checkName(name)
    const { range } = options
    // HTTP cannot express an empty range, so ask for at least one byte.
    const last = range && range.offset + Math.max(1, range.length) - 1
    return this.requests.send(
      {
        method: 'GET',
        ...this.about('read', name),
        headers: range === undefined ? {} : { Range: `bytes=${range.offset}-${last}` },
        bytesMax: OBJECT_BYTES_MAX,
        accept: (response) => acceptObject(response, range),
      },
      options,
    )
  }

  async *list(folder: string, options: BucketCallOptions = {}): AsyncIterable<ListedObject> {
    for await (const { objects } of this.pages(folder, {}, options)) {
      for (const { name: key, bytes } of objects) {
        const name = key.slice(this.prefix.length)
        // Web consoles create a folder as an empty object whose key ends with a slash.
        if (isOwnName(name) && !name.endsWith('/')) yield { name, bytes }
      }
    }
  }

  async *folders(folder: string, options: BucketCallOptions = {}): AsyncIterable<string> {
    for await (const { folders } of this.pages(folder, { delimiter: '/' }, options)) {
      yield* folders.map((key) => key.slice(this.prefix.length)).filter(isOwnName)
    }
  }

  async delete(name: string, options: BucketCallOptions = {}): Promise<void> {
    checkName(name)
    const accept = (response: HttpClientResponse) =>
      response.status === 204 || response.status === 200 || isMissing(response)
        ? NO_RESULT
        : undefined
    await this.requests.send(
      { method: 'DELETE', ...this.about('delete', name), bytesMax: 0, accept },
      options,
    )
  }

  private async *pages(
    folder: string,
    fields: Readonly<Record<string, string>>,
    options: BucketCallOptions,
  ): AsyncIterable<ListingPage> {
    checkFolder(folder)
    const { key: prefix, action } = this.about('list', folder)
    const accept = ({ status, body }: HttpClientResponse) => {
      const page = status === 200 ? parseListing(body.toString()) : undefined
      const names = page && [...page.folders, ...page.objects.map(({ name }) => name)]
      return names?.every((name) => name.startsWith(prefix)) ? { result: page! } : undefined
    }
    const bytesMax = LISTING_BYTES_MAX
    const tokens = new Set<string>()
    let query = { 'list-type': '2', prefix, ...fields } as Record<string, string>
    for (;;) {
      const request = { method: 'GET', key: '', query, action, bytesMax, accept } as const
      const page = await this.requests.send(request, options)
      yield page
      if (page.next === undefined) return
      if (tokens.has(page.next)) {
        throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', `cannot ${action}: its pages repeat`)
      }
      tokens.add(page.next)
      query = { ...query, 'continuation-token': page.next }
    }
  }

  private about(verb: string, name: string): { key: string; action: string } {
    return { key: this.prefix + name, action: `${verb} ${this.address}/${name}` }
  }
}

/** Whether the object is missing. A 404 from a proxy, or for a missing bucket, does not count. */
function isMissing(response: HttpClientResponse): boolean {
  return response.status === 404 && errorCodeOf(response) === 'NoSuchKey'
}

function acceptObject(
  response: HttpClientResponse,
  range: GetOptions['range'],
): { result: Buffer | undefined } | undefined {
  const { status, headers, body } = response
  if (isMissing(response)) return NO_RESULT
  if (range === undefined) return status === 200 ? { result: body } : undefined
  const { offset, length } = range
  if (status === 416) return { result: Buffer.alloc(0) }
  // A server may ignore the range.
  if (status === 200) return { result: body.subarray(offset, offset + length) }
  const [, first, size] = /^bytes (\d+)-\d+\/(\d+)$/.exec(headers['content-range'] ?? '') ?? []
  const isWhole = body.length >= Math.min(length, Number(size) - offset)
  const isRight = status === 206 && Number(first) === offset && isWhole
  return isRight ? { result: body.subarray(0, length) } : undefined
}

interface ListingPage {
  readonly objects: readonly ListedObject[]
  readonly folders: readonly string[]
  /** The token for the next page, if any. Even an empty page may have a next page. */
  readonly next: string | undefined
}

/**
 * Parses a page of a listing. If a truncated listing passed as complete, backup retention could
 * delete objects that backups still need. So a page must be whole and say whether it is the last.
 * @returns undefined if `xml` is not such a page.
 */
export function parseListing(xml: string): ListingPage | undefined {
  if (!xml.trimEnd().endsWith('</ListBucketResult>')) return undefined
  const truncated = textOf(xml, 'IsTruncated')
  const next = truncated === 'true' ? textOf(xml, 'NextContinuationToken') : undefined
  if (truncated !== 'false' && !next) return undefined
  const objects: ListedObject[] = []
  for (const entry of elementsOf(xml, 'Contents')) {
    const [name, size] = [textOf(entry, 'Key'), textOf(entry, 'Size')]
    if (name === undefined || !/^\d{1,15}$/.test(size ?? '')) return undefined
    objects.push({ name, bytes: Number(size) })
  }
  const folders = elementsOf(xml, 'CommonPrefixes').map((entry) => textOf(entry, 'Prefix'))
  if (!folders.every((folder) => folder !== undefined)) return undefined
  return { objects, folders, next }
}
