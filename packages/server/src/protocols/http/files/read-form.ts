import type { BusboyFileStream, BusboyHeaders } from '@fastify/busboy'
import type { Exchange } from '../exchange/exchange'
import { CallerGone } from '../exchange/http-session'
import { INVALID } from '../exchange/parameters'
import { HttpProblem } from '../exchange/problem'

export interface FormFile {
  readonly type: string
  readonly name: string
  readonly parts: AsyncIterable<Buffer>
}

/** Limits on a multipart form. Fields other than the file are skipped. */
const LIMITS = {
  files: 1,
  fields: 100,
  fieldSize: 64 * 1024,
  headerPairs: 100,
  headerSize: 16 * 1024,
}

export function isForm(exchange: Exchange): boolean {
  return /^multipart\/form-data\b/i.test(exchange.header('content-type') ?? '')
}

/**
 * Parses a multipart form while it arrives, and passes the file in it to `take`.
 * @throws errors of `take`; HttpProblem 400; CallerGone.
 */
export async function readForm<Result>(
  exchange: Exchange,
  take: (file: FormFile) => Promise<Result>,
): Promise<Result> {
  // Loaded when it is used, because most nodes never receive a form.
  const { Busboy } = require('@fastify/busboy') as typeof import('@fastify/busboy')
  const badRequest = (message: string) => new HttpProblem(400, message, {}, INVALID)
  let form: InstanceType<typeof Busboy>
  try {
    form = new Busboy({ headers: exchange.request.headers as BusboyHeaders, limits: LIMITS })
  } catch (error) {
    throw badRequest(`the form cannot be read: ${(error as Error).message}`)
  }
  let taken: Promise<Result> | undefined
  let failure: unknown
  let file: BusboyFileStream | undefined
  let goOn = () => {}
  let end = () => {}
  const ended = new Promise<void>((resolve) => {
    end = resolve
  })
  const fail = (error: unknown) => {
    failure ??= error
    // Ends the file with an error, so that `take` does not think it complete.
    file?.destroy(error as Error)
    goOn()
    end()
  }
  const partsOf = async function* (stream: AsyncIterable<Buffer>, name: string) {
    let isEmpty = true
    for await (const part of stream) {
      isEmpty = false
      yield part
    }
    // Even if the file is complete, the form may not be.
    await ended
    if (failure !== undefined) throw failure
    // Browsers send an empty file without a name if the user has chosen no file.
    if (isEmpty && name === '') throw badRequest('the form has no file, because none was chosen')
  }
  form.on('file', (_field, stream, name, _encoding, type) => {
    file = stream
    // `destroy` and a broken form emit 'error' here, even if the file is not being read. Without a
    // listener that would end the process. `failure` contains the reason.
    stream.on('error', () => {})
    const terms = { type: typeIn(type, nameIn(name)), name: nameIn(name) }
    taken = take({ ...terms, parts: partsOf(stream, terms.name) })
    taken.catch(fail)
  })
  form.on('filesLimit', () => fail(badRequest('a form may contain only one file')))
  form.on('finish', end)
  form.on('error', (error) => {
    fail(badRequest(`the form cannot be read: ${(error as Error).message}`))
  })
  form.on('drain', () => goOn())
  try {
    for await (const part of exchange.parts()) {
      if (failure !== undefined) break
      if (form.write(part) || failure !== undefined) continue
      await new Promise<void>((resolve) => {
        goOn = resolve
      })
    }
  } catch (error) {
    fail(error)
  }
  if (failure === undefined) {
    form.end()
    await ended
  }
  if (failure instanceof CallerGone) {
    await taken?.catch(() => {})
    throw failure
  }
  const result = await taken?.catch((error: unknown) => {
    throw failure ?? error
  })
  if (failure !== undefined) throw failure
  if (taken === undefined)
    throw badRequest('the form has no file: the part with the file needs a filename')
  return result as Result
}

/**
 * Returns the media type of a file in a form. The parser reports a missing type as `text/plain`,
 * and Python's `requests` sends files without a type. So for `text/plain` the extension decides.
 * It also decides for a range of types such as `image/*`, which many Android apps send.
 */
function typeIn(type: string, name: string): string {
  const { lookup } = require('mrmime') as typeof import('mrmime')
  if (type.endsWith('/*')) return lookup(name) ?? ''
  return type === 'text/plain' ? (lookup(name) ?? type) : type
}

/** Decodes a file name. Browsers and curl escape only quotes (as %22) and line breaks. */
function nameIn(name: string | undefined): string {
  return (name ?? '').replaceAll('%22', '"')
}
