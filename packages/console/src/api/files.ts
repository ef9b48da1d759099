import { ask, askJson } from './ask'
import { type JsonLines, readJsonLines } from './json-lines'
import { Problem, parseProblem } from './problem'

/** One line of `GET /v1/files`. */
export interface FileLine {
  /** SHA-256 in hexadecimal digits. */
  readonly key: string
  readonly size: number
  /** Media type. */
  readonly type: string
  readonly name?: string
  /** The reference count: each upload of this content adds one, and each deletion removes one. */
  readonly references: number
  readonly storedAtMs: number
}

/** Lists files in no particular order: at least `limit` of them, if there are that many. */
export async function listFiles(limit: number, signal: AbortSignal): Promise<JsonLines<FileLine>> {
  return readJsonLines(await ask('/v1/files', { signal }), (lines) => lines > limit)
}

export function pathOf({ key }: FileLine): string {
  return `/v1/files/${key}`
}

export function shortKey({ key }: FileLine): string {
  return `${key.slice(0, 12)}…`
}

/** Removes one reference to a file; each upload adds one. @returns the references left. */
export async function deleteFile(file: FileLine): Promise<number> {
  const { references } = await askJson<{ references: number }>(pathOf(file), { method: 'DELETE' })
  return references
}

/** @param onProgress Called with the share that has been sent, from 0 to 1. @throws Problem. */
export function uploadFile(
  file: File,
  onProgress: (share: number) => void,
  signal: AbortSignal,
): Promise<FileLine> {
  return new Promise((resolve, reject) => {
    // `fetch` does not report how much it has sent.
    const request = new XMLHttpRequest()
    request.open('POST', `/v1/files?name=${encodeURIComponent(file.name)}`)
    request.upload.addEventListener('progress', ({ loaded }) => {
      onProgress(file.size === 0 ? 1 : loaded / file.size)
    })
    request.addEventListener('load', () => {
      const { status, responseText } = request
      if (status < 300) resolve(JSON.parse(responseText) as FileLine)
      else
        reject(parseProblem(status, request.getResponseHeader('content-type') ?? '', responseText))
    })
    request.addEventListener('error', () => {
      reject(
        new Problem(0, 'the connection was lost, or the file cannot be read', 'Upload it again.'),
      )
    })
    signal.addEventListener('abort', () => request.abort())
    request.send(file)
  })
}
