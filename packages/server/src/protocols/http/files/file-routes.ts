import { checkIfMatch, etagOf, isNotModified } from '../exchange/conditions'
import type { Exchange } from '../exchange/exchange'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import type { HttpServices } from '../exchange/services'
import { JSON_LINES } from '../routes/list-routes'
import { caskRoutes } from './cask-routes'
import { fileDocument } from './file-headers'
import { FileServices } from './file-services'
import { findFile, nameIn, noFile, OTHER_FILE, receiveFile, sendFile } from './file-transfer'
import { uploadRoutes } from './upload-routes'

const BYTES = 'application/octet-stream'

const FILE = Object.freeze({
  type: 'object',
  required: ['key', 'size', 'type', 'sha1', 'references', 'storedAtMs'],
  properties: {
    key: { type: 'string', description: 'The SHA-256 of the content, in hexadecimal digits.' },
    size: { type: 'integer' },
    type: { type: 'string' },
    name: { type: 'string' },
    sha1: { type: 'string' },
    references: { type: 'integer', description: 'How many uploads of the file were not deleted.' },
    storedAtMs: { type: 'integer' },
  },
})
const CONTENT = { [BYTES]: { type: 'string', format: 'binary' } } as const
const ABSENT = { doc: 'There is no such file.' } as const

/**
 * Files of any size. The key of a file is the SHA-256 of its content.
 * @see docs/guides/files.md
 */
export function fileRoutes(shared: HttpServices): readonly Route[] {
  const services = new FileServices(shared)
  const { files } = services

  const post = route({
    method: 'POST',
    path: '/v1/files',
    summary: 'Stores a file of any size',
    parameters: {
      name: { type: 'text', doc: "The file's name. A form contains its own." },
      key: {
        type: 'text',
        doc: "The file's SHA-256, if it is known. Any other content is refused.",
      },
    },
    body: {
      ...CONTENT,
      'multipart/form-data': {
        type: 'object',
        properties: { file: { type: 'string', format: 'binary' } },
      },
    },
    answers: {
      201: {
        doc: 'The file was stored.',
        content: { 'application/json': FILE },
        headers: { Location: "The file's path." },
      },
      200: {
        doc: 'The file was already stored. This upload is counted too.',
        content: { 'application/json': FILE },
      },
    },
    async run(exchange, terms) {
      const { file, isNew } = await receiveFile(services, exchange, terms)
      const location = `/v1/files/${file.sha256.toString('hex')}`
      exchange.sendJson(isNew ? 201 : 200, fileDocument(file), { Location: location })
    },
  })

  const get = route({
    method: 'GET',
    path: '/v1/files/{key}',
    summary: 'Returns a file, or a part of it',
    parameters: {},
    headers: {
      Range: 'One part of the file, such as bytes=0-999.',
      'If-Match': "The file's ETag.",
      'If-None-Match': 'ETags of files that the client already has. They are not sent again.',
      'If-Range':
        'The ETag of the file to which Range refers. A file with another ETag is sent whole.',
    },
    answers: {
      200: {
        doc: 'The whole file, with the media type of its upload.',
        content: CONTENT,
        headers: { ETag: "The file's key." },
      },
      206: { doc: 'The part that Range requests.', content: CONTENT },
      304: { doc: 'The client already has the file: If-None-Match.' },
      404: ABSENT,
      412: { doc: "The file's ETag is not in If-Match." },
      416: { doc: 'The file is shorter than the range.' },
    },
    async run(exchange) {
      await sendFile(services, exchange, await findFile(services, exchange))
    },
  })

  const del = route({
    method: 'DELETE',
    path: '/v1/files/{key}',
    summary: 'Deletes one upload of a file. The file is deleted with its last upload',
    parameters: {},
    headers: {
      'If-Match': "The file's ETag. A file with another ETag is not deleted.",
      'If-None-Match': 'ETags of files that are not deleted.',
    },
    answers: {
      200: {
        doc: 'The number of remaining uploads.',
        content: {
          'application/json': {
            type: 'object',
            required: ['references'],
            properties: { references: { type: 'integer' } },
          },
        },
      },
      404: ABSENT,
      412: { doc: 'The file has another ETag.' },
    },
    async run(exchange) {
      await checkConditions(exchange)
      const references = await files.remove(nameIn(exchange))
      if (references === undefined) throw noFile()
      exchange.sendJson(200, { references })
    },
  })

  async function checkConditions(exchange: Exchange): Promise<void> {
    const [ifMatch, ifNoneMatch] = [exchange.header('if-match'), exchange.header('if-none-match')]
    if (ifMatch === undefined && ifNoneMatch === undefined) return
    // The content of a file never changes, so it cannot change between this check and the deletion.
    const { sha256 } = await findFile(services, exchange)
    const etag = etagOf(sha256.toString('hex'))
    checkIfMatch(ifMatch, [etag], OTHER_FILE)
    if (isNotModified(ifNoneMatch, etag)) throw new HttpProblem(412, 'the file has this ETag')
  }

  const list = route({
    method: 'GET',
    path: '/v1/files',
    summary: 'Lists all files, one in each line',
    parameters: {},
    answers: {
      200: {
        doc: 'One line for each file. If the connection ends early, the list is incomplete.',
        content: { [JSON_LINES]: FILE },
      },
    },
    async run(exchange) {
      for await (const file of files.list()) {
        if (!exchange.isAnswered) exchange.begin(200, { 'Content-Type': JSON_LINES })
        await exchange.write(`${JSON.stringify(fileDocument(file))}\n`)
      }
      if (!exchange.isAnswered) exchange.begin(200, { 'Content-Type': JSON_LINES })
      exchange.end()
    },
  })

  return [post, get, del, list, ...uploadRoutes(services), ...caskRoutes(services)]
}
