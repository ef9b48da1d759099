import { isUtf8 } from 'node:buffer'
import { invalid, isObject } from '@cassiopeia/protocol'

export type Fields = Readonly<Record<string, unknown>>

/**
 * Reads a body that must be one JSON object. Its errors never quote the body, which may contain a
 * password. Pure.
 * @param example A correct body, for the error.
 * @throws CassioError CASSIO_INVALID.
 */
export function parseObject(body: Buffer, example: string): Fields {
  if (!isUtf8(body)) throw invalid('the body is not in UTF-8')
  try {
    const json: unknown = JSON.parse(body.toString('utf8').replace(/^\ufeff/, ''))
    if (isObject(json)) return json
  } catch {
    // Invalid JSON gets the same error as JSON that is not an object.
  }
  throw invalid(`the body must be JSON such as ${example}`)
}
