import { CassioError } from '@cassiopeia/protocol'
import { Files, readChunkKey, sha256Of } from '../src'
import { uploadKey } from '../src/file-keys'
import { MemoryStore } from './memory-store'

async function stage() {
  const store = new MemoryStore()
  const files = new Files(store)
  const writer = files.writer()
  await writer.write(Buffer.alloc(10_000, 1))
  return { store, files, writer }
}
const down = () => new CassioError('CASSIO_UNAVAILABLE', 'down')

test('unknown outcome: a delete on a full disk fails after the chunks are gone', async () => {
  const { store, files, writer } = await stage()
  const file = await writer.finish()
  store.isFull = true
  let removes = 0
  store.onCall = (what, key) => {
    if (what === 'remove' && readChunkKey(key)) removes += 1
    if (what === 'change' && removes > 0) throw down()
  }
  const error = await files.remove({ hash: 'sha256', digest: file.sha256 }).catch((e) => e)
  await expect(files.read(file).next()).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  expect(error.applied).toBe('unknown')
})

test('unknown outcome: a commit with an unknown outcome on full disks', async () => {
  const { store, files, writer } = await stage()
  await writer.suspend()
  const change = store.change.bind(store)
  store.change = async (keys, decide) => {
    const result = await change(keys, decide)
    if (keys.length < 3) return result
    throw new CassioError('CASSIO_DISK_FULL', 'full', { applied: 'unknown' })
  }
  const error = await writer.finish().catch((e) => e)
  await writer.cancel()
  expect((await files.list().next()).done).toBe(false)
  expect(error.applied).toBe('unknown')
})

test('unknown outcome: the cancelling of an upload fails after it is marked as dropped', async () => {
  const { store, files, writer } = await stage()
  await writer.suspend()
  store.onCall = (what) => {
    if (what === 'remove') throw down()
  }
  const error = await files.uploads.drop(writer.id).catch((e) => e)
  expect(await files.uploads.find(writer.id)).toBeUndefined()
  expect(error.applied).toBe('unknown')
})

test('unknown outcome: a cancel on full disks spares a file that one replica has missed', async () => {
  const { store, files, writer } = await stage()
  await writer.suspend()
  const before = await store.read(uploadKey(writer.id), 'most')
  const file = await writer.finish()
  const full = new CassioError('CASSIO_DISK_FULL', 'full')
  store.onCall = (what) => {
    if (what !== 'change') return
    store.onCall = () => {}
    throw full
  }
  store.show = (_key, _value, scope) => {
    if (scope === 'one') return before
    throw full
  }
  await writer.cancel().catch(() => {})
  store.show = (_key, value) => value
  expect(await sha256Of(files.read(file))).toEqual(file.sha256)
})
