import { CassioError } from '@cassiopeia/protocol'
import { Files, type FileWriter, readChunkKey, sha256Of } from '../src'
import { uploadKey } from '../src/file-keys'
import { DAY_MS } from '../src/uploads'
import { MemoryStore } from './memory-store'

const ID = Buffer.alloc(16, 7)
const BYTES = Buffer.alloc(20_000, 1)

async function begin(files: Files, bytes: Buffer, terms = {}): Promise<FileWriter> {
  const writer = (await files.resumeOrBegin(ID, terms)) as FileWriter
  await writer.write(bytes)
  return writer
}

test('a writer that wakes a day after another has finished its upload leaves the file', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const sleeper = await begin(files, BYTES.subarray(0, 10_000))
  const file = await (await begin(files, BYTES)).finish()
  store.nowMs += DAY_MS + 1
  await store.remove(uploadKey(ID))
  await expect(sleeper.write(BYTES.subarray(10_000))).rejects.toThrow('removed meanwhile')
  await sleeper.leave()
  expect(await sha256Of(files.read(file))).toEqual(file.sha256)
})

test('a commit whose answer is lost succeeds, though the same file was stored again', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const [first, second] = [await begin(files, BYTES), files.writer()]
  await second.write(BYTES)
  const change = store.change.bind(store)
  store.change = async (keys, decide) => {
    store.change = change
    await change(keys, decide)
    await second.finish()
    throw new CassioError('CASSIO_CONNECTION', 'lost', { applied: 'unknown' })
  }
  expect((await first.finish()).record.references).toBe(2)
})

test('a second finisher of a complete upload does not stop the first, or count', async () => {
  const files = new Files(new MemoryStore())
  await (await begin(files, BYTES, { size: BYTES.length })).suspend()
  const first = (await files.resume(ID, 'end')) as FileWriter
  const second = (await files.resume(ID, 'end')) as FileWriter
  const file = await first.finish()
  await expect(second.finish()).rejects.toMatchObject({ code: 'CASSIO_REFUSED' })
  await second.leave()
  expect(await files.resume(ID, 'end')).toEqual(file.sha256)
  expect(await sha256Of(files.read(file))).toEqual(file.sha256)
})

test('a shorter file takes over a failed upload: no chunk outlives its deletion', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  await (await begin(files, Buffer.alloc(60_000, 2))).leave()
  const { sha256 } = await (await begin(files, BYTES)).finish()
  await files.remove({ hash: 'sha256', digest: sha256 })
  const keys = [...store.values.keys()].map((key) => Buffer.from(key, 'latin1'))
  expect(keys.filter(readChunkKey)).toHaveLength(0)
})
