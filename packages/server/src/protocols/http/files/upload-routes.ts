import {
  areReplicasFull,
  checkAnnounced,
  checkTerms,
  FileWriter,
  ID_BYTES,
  readUploadId,
  type UploadRecord,
} from '@cassiopeia/files'
import { asUnknown, BoundedMap, CassioError } from '@cassiopeia/protocol'
import type { Exchange } from '../exchange/exchange'
import { INVALID } from '../exchange/parameters'
import { type Headers, HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import type { FileServices } from './file-services'

const TUS = { 'Tus-Resumable': '1.0.0', 'Tus-Version': '1.0.0' } as const
const PATCH_TYPE = 'application/offset+octet-stream'
const OFFSET = { 'Upload-Offset': 'The number of stored bytes.' } as const
const VERSION = {
  'Tus-Resumable': 'The version of the protocol, 1.0.0. Optional.',
} as const
const KEY = { 'Cassio-Key': "The file's key, when the upload is complete." } as const
const ABSENT = {
  doc: 'There is no such upload. Uploads are deleted after a day without progress.',
} as const

/**
 * Uploads that can be resumed after an interruption, through any node. They use the tus protocol,
 * for which there are clients in most languages.
 *
 * @see https://tus.io/protocols/resumable-upload
 */
export function uploadRoutes(services: FileServices): readonly Route[] {
  const { files } = services
  const { random } = services.services.node.transport
  const kept = new KeptWriters()

  /**
   * An upload's record may outlive its file. A client that remembers the upload would then report
   * success without sending the file again, so such an upload counts as absent.
   * @throws HttpProblem 404.
   */
  async function findUpload(id: Buffer): Promise<UploadRecord> {
    const record = await files.uploads.find(id)
    if (record === undefined) throw noUpload()
    const digest = record.file
    if (digest.length > 0 && !(await files.find({ hash: 'sha256', digest }))) throw noUpload()
    return record
  }

  const create = route({
    method: 'POST',
    path: '/v1/uploads',
    summary: 'Begins an upload that can be resumed',
    parameters: {},
    headers: {
      ...VERSION,
      'Upload-Length': { doc: "The file's size in bytes.", type: 'integer', isRequired: true },
      'Upload-Metadata':
        'The fields filename and filetype, separated by a comma. Each is followed by a space and its value in Base64.',
    },
    answers: {
      201: {
        doc: 'The upload exists. Send the content to its path with PATCH.',
        headers: { Location: "The upload's path.", ...KEY },
      },
      413: { doc: 'The file is larger than Tus-Max-Size.' },
    },
    async run(exchange) {
      const size = numberIn(exchange, 'upload-length')
      const { filename: name = '', filetype: type = '' } = metadataIn(exchange)
      checkTerms({ name, type })
      const id = random.bytes(ID_BYTES)
      const metadata = exchange.header('upload-metadata') ?? ''
      const writer = files.writer({ name, type, size, metadata }, id)
      await services.upload(exchange, () => writer.open())
      // An empty file is complete now.
      const end =
        size === 0
          ? completedHeaders(0, (await services.upload(exchange, () => writer.finish())).sha256)
          : {}
      exchange.send(201, { ...end, Location: `/v1/uploads/${id.toString('hex')}` })
    },
  })

  const progress = route({
    method: 'GET',
    path: '/v1/uploads/{key}',
    summary: 'Returns the progress of an upload',
    parameters: {},
    answers: {
      200: {
        doc: 'The progress. The headers contain it too, for HEAD.',
        content: { 'application/json': UPLOAD },
        headers: {
          ...OFFSET,
          'Upload-Length': "The file's size in bytes.",
          'Upload-Metadata': 'The metadata, as the client has sent it.',
          ...KEY,
        },
      },
      404: ABSENT,
    },
    async run(exchange) {
      const record = await findUpload(idIn(exchange))
      const { size, file } = record
      const offset = offsetOf(record)
      const key = file.length > 0 ? file.toString('hex') : undefined
      exchange.sendJson(
        200,
        { offset, size, ...(key && { key }) },
        {
          'Upload-Offset': offset,
          'Upload-Length': size,
          ...metadataOf(record),
          ...(key && { 'Cassio-Key': key }),
        },
      )
    },
  })

  const patch = route({
    method: 'PATCH',
    path: '/v1/uploads/{key}',
    summary: 'Resumes an upload',
    parameters: {},
    headers: {
      ...VERSION,
      'Upload-Offset': {
        doc: 'The offset in the file at which the body begins. It must equal the number of stored bytes.',
        type: 'integer',
        isRequired: true,
      },
    },
    body: { [PATCH_TYPE]: { type: 'string', format: 'binary' } },
    needsBody: true,
    answers: {
      204: {
        doc: 'The body was stored. With its last byte, the upload becomes a file.',
        headers: { ...OFFSET, ...KEY },
      },
      404: ABSENT,
      409: { doc: 'Upload-Offset does not equal the number of stored bytes.', headers: OFFSET },
      415: { doc: `The Content-Type is not ${PATCH_TYPE}.` },
    },
    run: resumeUpload,
  })

  async function resumeUpload(exchange: Exchange): Promise<void> {
    if (exchange.header('content-type') !== PATCH_TYPE) {
      throw new HttpProblem(415, `the body must be sent as ${PATCH_TYPE}`, {}, INVALID)
    }
    const id = idIn(exchange)
    const wanted = numberIn(exchange, 'upload-offset')
    exchange.send(204, await services.upload(exchange, () => takeMore(exchange, id, wanted)))
  }

  async function takeMore(exchange: Exchange, id: Buffer, wanted: number): Promise<Headers> {
    const record = await findUpload(id)
    if (wanted !== record.offset || record.file.length > 0) checkOffset(wanted, offsetOf(record))
    // The first bytes of a longer body would complete the upload, and become a truncated file.
    checkAnnounced(wanted + (exchange.bodyBytes ?? 0), record.size)
    const earlier = kept.take(id)
    // `resume` takes the upload away from any request that is still writing. That is why the offset
    // was checked above.
    const writer = earlier?.goesOn(record) ? earlier : await files.resume(id, 'end')
    if (writer === undefined) throw noUpload()
    if (!(writer instanceof FileWriter)) return completedHeaders(record.size, writer)
    // An earlier request whose connection broke may have stored more in the meantime.
    let repeated = wanted === record.size - 1 && writer.position === record.size ? 1 : 0
    checkOffset(wanted + repeated, writer.position)
    try {
      for await (const part of exchange.parts()) {
        await writer.write(part.subarray(repeated))
        if (part.length > 0) repeated = 0
      }
    } catch (error) {
      // Stores what has arrived, so that the upload can be resumed there. If the disks are full,
      // the upload is deleted instead. The client does not wait for this.
      void (areReplicasFull(error) ? writer.cancel() : writer.suspend()).catch(() => {})
      throw error
    }
    if (writer.position < record.size) {
      const stored = await writer.suspend()
      kept.keep(writer)
      return { 'Upload-Offset': stored }
    }
    try {
      const sha256 = await writer.finish().then(
        (file) => file.sha256,
        (error) => files.uploads.finishedDespite(error, id, writer.writer),
      )
      return completedHeaders(record.size, sha256)
    } catch (error) {
      void (areReplicasFull(error) ? writer.cancel() : writer.leave()).catch(() => {})
      // The bytes may all be stored. The sweep then completes the file.
      throw areReplicasFull(error) ? error : asUnknown(error)
    }
  }

  const del = route({
    method: 'DELETE',
    path: '/v1/uploads/{key}',
    summary: 'Cancels an upload',
    parameters: {},
    answers: { 204: { doc: 'The upload was deleted.' }, 404: ABSENT },
    run: giveUp,
  })

  async function giveUp(exchange: Exchange): Promise<void> {
    if (!(await files.uploads.drop(idIn(exchange)))) throw noUpload()
    exchange.send(204)
  }

  const hidden = { parameters: {}, answers: {}, isHidden: true } as const
  // POST can stand for PATCH and DELETE: Java's client lacks PATCH, and some proxies block both.
  const overridden = route({
    ...hidden,
    method: 'POST',
    path: '/v1/uploads/{key}',
    summary: 'PATCH or DELETE, as X-HTTP-Method-Override says',
    run(exchange) {
      const method = (exchange.header('x-http-method-override') ?? '').toUpperCase()
      if (method === 'PATCH') return resumeUpload(exchange)
      if (method === 'DELETE') return giveUp(exchange)
      const message = 'use PATCH to resume an upload; POST needs X-HTTP-Method-Override'
      throw new HttpProblem(405, message, { Allow: 'GET, HEAD, PATCH, DELETE' }, INVALID)
    },
  })
  const optionsRoutes = ['/v1/uploads', '/v1/uploads/{key}'].map((path) =>
    route({
      ...hidden,
      method: 'OPTIONS',
      path,
      summary: 'Returns the supported extensions',
      run: (exchange) => exchange.send(204, { 'Tus-Extension': 'creation,termination' }),
    }),
  )

  const commonHeaders = () => ({ ...TUS, 'Tus-Max-Size': files.bytesMax })
  const routes = [create, progress, patch, del, overridden, ...optionsRoutes]
  return routes.map((each) => ({ ...each, commonHeaders }))
}

const UPLOAD = Object.freeze({
  type: 'object',
  required: ['offset', 'size'],
  properties: {
    offset: { type: 'integer', description: 'The number of stored bytes.' },
    size: { type: 'integer', description: "The file's size in bytes." },
    key: { type: 'string', description: "The file's key, when the upload is complete." },
  },
})

function completedHeaders(size: number, sha256: Buffer): Headers {
  return { 'Upload-Offset': size, 'Cassio-Key': sha256.toString('hex') }
}

/**
 * A client stops when the offset equals the size. So the last byte counts only once the file
 * exists. Until then the client sends that byte again, and its request finishes the upload.
 */
function offsetOf({ file, size, offset }: UploadRecord): number {
  if (file.length > 0) return size
  return offset === size && size > 0 ? size - 1 : offset
}

/** @throws HttpProblem 409 if the offsets differ. */
function checkOffset(wanted: number, offset: number): void {
  if (wanted === offset) return
  const headers = { 'Upload-Offset': offset }
  throw new HttpProblem(409, `the upload continues at byte ${offset}, not ${wanted}`, headers)
}

function idIn({ pathVariables }: Exchange): Buffer {
  return readUploadId(pathVariables.key ?? '')
}

/**
 * Parses a header that must be a whole number.
 * @throws HttpProblem 400.
 */
function numberIn(exchange: Exchange, name: string): number {
  const text = exchange.header(name) ?? ''
  if (/^\d{1,30}$/.test(text)) return Number(text)
  throw new HttpProblem(400, `the header ${name} must be a whole number`, {}, INVALID)
}

/**
 * Parses metadata such as `filename d29ybGQ=,filetype dGV4dA==`.
 * @throws CassioError CASSIO_INVALID.
 */
function metadataIn(exchange: Exchange): Readonly<Record<string, string>> {
  const fields = (exchange.header('upload-metadata') ?? '').split(',').map((each) => {
    const [name = '', value = ''] = each.trim().split(' ')
    if (!/^[\w+/=-]*$/.test(value)) {
      throw new CassioError('CASSIO_INVALID', 'values in Upload-Metadata must be in Base64')
    }
    return [name, Buffer.from(value, 'base64').toString('utf8')]
  })
  return Object.fromEntries(fields)
}

/** Returns the metadata, for clients that have lost their own record of the upload. */
function metadataOf({ metadata, name, type }: UploadRecord): Headers {
  const fields = Object.entries({ filename: name, filetype: type }).flatMap(([field, value]) =>
    value === '' ? [] : [`${field} ${Buffer.from(value).toString('base64')}`],
  )
  const text = metadata === '' ? fields.join(',') : metadata
  return text === '' ? {} : { 'Upload-Metadata': text }
}

function noUpload(): HttpProblem {
  return new HttpProblem(404, 'there is no such upload')
}

/** The most writers that `KeptWriters` keeps. It is low: each holds a chunk in memory. */
const KEPT_MAX = 16

/**
 * Keeps an upload's writer from one request to the next. The writer has hashed the file from its
 * beginning. Without the writer, the whole file must be read again for its hash when the upload is
 * complete. The caller of `take` must check that the upload has not changed since `keep`. Pure.
 */
class KeptWriters {
  /** By the upload's id in hexadecimal digits, the oldest first. */
  private readonly kept = new BoundedMap<FileWriter>({ entriesMax: KEPT_MAX })

  keep(writer: FileWriter): void {
    this.kept.setNewest(writer.id.toString('hex'), writer)
  }

  take(id: Buffer): FileWriter | undefined {
    return this.kept.take(id.toString('hex'))
  }
}
