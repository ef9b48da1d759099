import { CassioError } from '@cassiopeia/protocol'
import { copyKey, encodeCopy, Files, type FileWriter, readChunkKey, sha256Of } from '../src'
import { uploadKey } from '../src/file-keys'
import { DAY_MS } from '../src/uploads'
import { MemoryStore } from './memory-store'

const ID = Buffer.alloc(16, 7)
const BYTES = Buffer.alloc(10_000, 1)

/** A file that was stored under `ID`, and whose upload's record has expired. */
async function storedYesterday(content = BYTES) {
  const store = new MemoryStore()
  const files = new Files(store)
  const send = async (bytes: Buffer) => {
    const writer = (await files.resumeOrBegin(ID, {})) as FileWriter
    await writer.open()
    await writer.write(bytes)
    return writer
  }
  const file = await (await send(content)).finish()
  await store.remove(uploadKey(ID))
  return { store, files, file, send }
}

test('files: an id is used again, and that upload is abandoned: the stored file stays', async () => {
  const { store, files, file, send } = await storedYesterday()
  await (await send(BYTES.subarray(0, 5_000))).suspend()
  store.nowMs += DAY_MS + 1
  expect((await files.sweep()).removed).toBe(1)
  expect(await sha256Of(files.read(file))).toEqual(file.sha256)
})

test.each([
  ['the same file', BYTES, 2],
  ['another file', Buffer.alloc(10_000, 2), 1],
])('files: an id is used again for %s: continued, and counted once', async (_, bytes, count) => {
  const { files, file, send } = await storedYesterday()
  const first = await send(bytes.subarray(0, 5_000))
  await first.suspend()
  const later = await (await send(bytes)).finish()
  expect(later.record).toMatchObject({ upload: first.id, references: count })
  expect(await files.resumeOrBegin(ID, {})).toEqual(later.sha256)
  for (const each of [file, later]) expect(await sha256Of(files.read(each))).toEqual(each.sha256)
})

test('files: an id whose file is in a bucket that is down: the upload gets another', async () => {
  const { store, file, send } = await storedYesterday()
  const place = { address: 's3://files', clusterId: 'a', id: Buffer.alloc(8), sha256: file.sha256 }
  const state = { phase: 'stored', next: 3, retiredAtMs: 0 } as const
  await store.write(copyKey(ID), encodeCopy({ ...file.record, ...place, ...state }))
  store.onCall = (_, key) => {
    if (readChunkKey(key)?.upload.equals(ID)) throw new CassioError('CASSIO_UNAVAILABLE', 'down')
  }
  expect((await send(BYTES)).id).not.toEqual(ID)
})

test('files: the id of an empty file is used again: deleting that file spares the upload', async () => {
  const { files, file, send } = await storedYesterday(Buffer.alloc(0))
  const writer = await send(BYTES)
  await files.remove({ hash: 'sha256', digest: file.sha256 })
  expect((await writer.finish()).record.size).toBe(BYTES.length)
})
