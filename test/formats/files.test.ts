import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import {
  decodeCopy,
  Files,
  type FileWriter,
  objectOf,
  readFileName,
  readUploadId,
} from '@cassiopeia/files'
import { MemoryStore } from '../../packages/files/test/memory-store'

interface Fixture {
  readonly expected: {
    readonly hashes: readonly string[]
    readonly sizes: readonly number[]
    readonly upload: string
    readonly offset: number
    readonly size: number
  }
  readonly stored: readonly (readonly [string, string])[]
}

/** Keys as `make-files.js` wrote them. */
function openFixture() {
  const packed = readFileSync(join(__dirname, 'files.json.gz'))
  const { expected, stored } = JSON.parse(String(gunzipSync(packed))) as Fixture
  const store = new MemoryStore(4_096)
  for (const [key, value] of stored) {
    store.values.set(Buffer.from(key, 'hex').toString('latin1'), Buffer.from(value, 'base64'))
  }
  return { expected, files: new Files(store) }
}

describe('formats: files', () => {
  test('formats: files, version 1: found and whole, with and without lists of chunks', async () => {
    const { expected, files } = openFixture()
    for (const [i, key] of expected.hashes.entries()) {
      const file = (await files.find(readFileName(key)))!
      const size = expected.sizes[i]!
      expect(file.record).toMatchObject({ size, name: `${size}.bin`, type: 'image/png' })
      const hash = createHash('sha256')
      for await (const part of files.read(file)) hash.update(part)
      expect([size, hash.digest('hex')]).toEqual([size, key])
    }
  })

  test('formats: the record of a copy in a bucket, version 1: names its objects', () => {
    const record = [
      '9c01af73333a2f2f61636d652f66696c6573a36f776e',
      `c410${'aa'.repeat(16)}c408${'bb'.repeat(8)}c420${'cc'.repeat(32)}`,
      'ce01100001ce0008000007010400',
    ]
    const copy = decodeCopy(Buffer.from(record.join(''), 'hex'))
    const file = { size: 17_825_793, chunkBytes: 524_288, storedAtMs: 7 }
    expect(copy).toMatchObject({ address: 's3://acme/files', ...file, phase: 'stored', next: 4 })
    expect(objectOf(copy, 32)).toBe(`own/${'aa'.repeat(16)}-${'bb'.repeat(8)}/1`)
  })

  test('formats: an interrupted upload, version 1: is resumed', async () => {
    const { expected, files } = openFixture()
    const id = readUploadId(expected.upload)
    expect(await files.uploads.find(id)).toMatchObject({ offset: expected.offset, name: 'open' })
    const writer = (await files.resume(id, 'end')) as FileWriter
    await writer.write(Buffer.alloc(expected.size - expected.offset))
    expect((await writer.finish()).record).toMatchObject({ size: expected.size, name: 'open' })
  })
})
