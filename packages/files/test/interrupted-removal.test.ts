import { Files } from '../src'
import { uploadKey } from '../src/file-keys'
import { DAY_MS } from '../src/uploads'
import { MemoryStore } from './memory-store'

test('files: a delete is cut off: a sweep removes the chunks', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const sweepNextDay = () => {
    store.nowMs += DAY_MS + 1
    return files.sweep()
  }
  const writer = files.writer()
  await writer.write(Buffer.alloc(10_000, 1))
  const { sha256, record } = await writer.finish()
  // The upload's record expires.
  await store.remove(uploadKey(record.upload))
  await sweepNextDay()

  store.onCall = (what) => {
    if (what === 'remove') throw new Error('cut off')
  }
  expect(await files.remove({ hash: 'sha256', digest: sha256 })).toBe(0)
  store.onCall = () => {}
  expect((await sweepNextDay()).removed).toBe(1)
  await sweepNextDay()
  expect(store.values.size).toBe(0)
})
