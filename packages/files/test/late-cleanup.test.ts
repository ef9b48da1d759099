import { CassioError } from '@cassiopeia/protocol'
import { chunkKey, Files, type FileWriter, sha256Of } from '../src'
import { DAY_MS } from '../src/uploads'
import { MemoryStore } from './memory-store'

const ID = Buffer.alloc(16, 7)
const BYTES = Buffer.alloc(200_000, 1)
const HOUR_MS = 3_600_000

async function putUnderId(files: Files) {
  const writer = (await files.resumeOrBegin(ID, {})) as FileWriter
  await writer.write(BYTES)
  return writer.finish()
}

/** Leaves an upload that has all its bytes, but that nobody has committed. */
async function leaveComplete(files: Files): Promise<void> {
  const writer = files.writer({ size: BYTES.length }, ID)
  await writer.write(BYTES)
  await writer.suspend()
}

test('files: a delete was cut off: the same upload id can be used at once', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const { sha256 } = await putUnderId(files)
  store.onCall = (what, key) => {
    if (what === 'remove' && key.equals(chunkKey(ID, 20))) throw new Error('cut off')
  }
  await files.remove({ hash: 'sha256', digest: sha256 })
  store.onCall = () => {}
  const again = await putUnderId(files)
  store.nowMs += HOUR_MS
  expect((await files.sweep()).removed).toBe(1)
  expect(await sha256Of(files.read(again))).toEqual(sha256)
})

test('files: a delete stalls until the file is stored again: the new file stays', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const { sha256 } = await putUnderId(files)
  const name = { hash: 'sha256', digest: sha256 } as const
  store.onCall = (what, key) => {
    if (what !== 'remove' || !key.equals(chunkKey(ID, 20))) return
    store.onCall = () => {}
    throw new CassioError('CASSIO_UNAVAILABLE', 'the network is down')
  }
  store.pause = async () => {
    store.nowMs += HOUR_MS
    await files.sweep()
    await putUnderId(files)
  }
  await files.remove(name)
  expect(await sha256Of(files.read((await files.find(name))!))).toEqual(sha256)
  expect(await files.resumeOrBegin(ID, {})).toEqual(sha256)
})

test('files: a complete upload is first swept after two days: it becomes a file', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  await leaveComplete(files)
  store.nowMs += 2 * DAY_MS
  await files.sweep()
  const file = await files.find({ hash: 'sha256', digest: (await files.uploads.find(ID))!.file })
  expect(file?.record.size).toBe(BYTES.length)
})

test.each([
  ['a chunk', (store: MemoryStore) => store.remove(chunkKey(ID, 3))],
  [
    'the bytes of a chunk',
    (store: MemoryStore) => store.write(chunkKey(ID, 3), Buffer.alloc(4_096)),
  ],
])('files: a complete upload has lost %s: it is removed', async (_, damage) => {
  const store = new MemoryStore()
  const files = new Files(store)
  await leaveComplete(files)
  await damage(store)
  for (let hours = 0; hours < 30; hours += 6) {
    store.nowMs += 6 * HOUR_MS
    await files.sweep().catch(() => {})
  }
  expect(await files.uploads.find(ID)).toBeUndefined()
  expect(await store.read(chunkKey(ID, 0), 'most')).toBeUndefined()
})

test('files: the chunks were written by a clock that is ahead: a delete removes them', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const writer = files.writer()
  await writer.write(BYTES.subarray(0, 4_096))
  await writer.leave()
  const remove = store.remove.bind(store)
  store.remove = async (key, stamp) => {
    store.remove = remove
    return { ...(await remove(key, stamp)), stamp: '0' }
  }
  await writer.cancel()
  expect(await store.read(chunkKey(writer.id, 0), 'most')).toBeUndefined()
})
