import { createHash } from 'node:crypto'
import { CassioError } from '@cassiopeia/protocol'
import {
  chunkKey,
  Files,
  type FileWriter,
  type FoundFile,
  readFileName,
  readUploadId,
} from '../src'
import { MemoryStore } from './memory-store'

const ID = readUploadId('0123456789abcdef0123456789abcdef')
const DAY_MS = 86_400_000

/** Bytes that are the same for the same length, and nowhere repeat. */
function content(length: number): Buffer {
  const bytes = Buffer.alloc(length)
  let state = length + 1
  for (let i = 0; i < length; i += 1) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0
    bytes[i] = state >>> 16
  }
  return bytes
}

function hashOf(bytes: Buffer, algorithm = 'sha256'): string {
  return createHash(algorithm).update(bytes).digest('hex')
}

async function send(writer: FileWriter, bytes: Buffer, portion = 1_000): Promise<void> {
  for (let at = 0; at < bytes.length; at += portion) {
    // Whoever sends them uses their memory again.
    const part = Buffer.from(bytes.subarray(at, at + portion))
    await writer.write(part)
    part.fill(0)
  }
}

async function put(files: Files, bytes: Buffer, terms = {}) {
  const writer = files.writer(terms)
  await send(writer, bytes)
  return writer.finish()
}

async function readAll(
  files: Files,
  file: FoundFile,
  start?: number,
  end?: number,
): Promise<Buffer> {
  const parts: Buffer[] = []
  for await (const part of files.read(file, start, end)) parts.push(part)
  return Buffer.concat(parts)
}

function codeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'it succeeded',
    (error: CassioError) => error.code,
  )
}

/** Letters of the keys that there are, each once: f record, s alias, u upload, c chunk, l list, m mark. */
function kinds(store: MemoryStore): string {
  const found = [...store.values.keys()].map((key) => key['\xff\0cassiopeia-files\0'.length]!)
  return [...new Set(found)].sort().join('')
}

describe('files', () => {
  test.each([
    ['nothing', 0],
    ['in the record', 1_000],
    ['one chunk', 4_000],
    ['a whole chunk', 4_096],
    ['as many chunks as need no list', 64 * 4_096],
    ['a list', 64 * 4_096 + 1],
    ['several lists', 300 * 4_096 + 17],
  ])('files: %s: %i bytes: found by both hashes, whole and in part', async (_, length) => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(length)
    const stored = await put(files, bytes, { name: 'a.bin', type: 'image/png' })
    expect(stored.sha256.toString('hex')).toBe(hashOf(bytes))
    const file = (await files.find(readFileName(`sha1:${hashOf(bytes, 'sha1')}`)))!
    expect(file.record).toMatchObject({ size: length, name: 'a.bin', references: 1 })
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
    for (const [start, end] of [
      [0, 1],
      [length - 1, length],
      [Math.floor(length / 3), Math.floor(length / 2)],
    ] as const) {
      if (start < 0 || end > length) continue
      const part = await readAll(files, file, start, end)
      expect([start, part.equals(bytes.subarray(start, end))]).toEqual([start, true])
    }
  })

  test('files: the same file twice: stored once, gone with the last deletion, and nothing is left', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(20_000)
    expect(await put(files, bytes, { name: 'first' })).toMatchObject({ isNew: true })
    const chunks = store.values.size
    const again = await put(files, bytes)
    expect(again).toMatchObject({ isNew: false, record: { references: 2, name: 'first' } })
    // But for the records of both uploads, which go by themselves.
    expect(store.values.size).toBe(chunks + 1)
    const name = readFileName(hashOf(bytes))
    expect(await files.remove(name)).toBe(1)
    expect((await readAll(files, (await files.find(name))!)).equals(bytes)).toBe(true)
    expect(await files.remove(name)).toBe(0)
    expect(await files.remove(name)).toBeUndefined()
    expect(await files.find(name)).toBeUndefined()
    expect(kinds(store)).toBe('u')
  })

  test("files: another upload has replaced an upload's chunks: the file is found, and counts once", async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(20_000)
    const first = files.writer({ size: bytes.length }, ID)
    await first.open()
    await send(first, bytes)
    const { sha256 } = await first.finish()
    await put(files, bytes)
    expect(await files.resume(ID, 'end')).toEqual(sha256)
    expect(await files.uploads.find(ID)).toMatchObject({ size: bytes.length, isDropped: false })
    expect(
      (await readAll(files, (await files.find({ hash: 'sha256', digest: sha256 }))!)).equals(bytes),
    ).toBe(true)
  })

  test('files: a chunk that one replica has damaged: read from the others, and mended', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(20_000)
    const file = await put(files, bytes)
    store.show = (_, value, asked) => {
      if (asked !== 'one' || value === undefined) return value
      const damaged = Buffer.from(value)
      damaged[7]! ^= 1
      return damaged
    }
    const before = store.writes
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
    expect(store.writes - before).toBe(5)
    store.show = (_, value) => value && Buffer.from(value).fill(0)
    expect(await codeOf(readAll(files, file))).toBe('CASSIO_CORRUPT')
  })

  test('files: a lost chunk: the read fails; uploading the file again restores it', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(20_000)
    const file = await put(files, bytes)
    const chunks = [...store.values.keys()].filter((key) => key.includes('files\0c'))
    store.values.delete(chunks[3]!)
    expect(await codeOf(readAll(files, file))).toBe('CASSIO_CORRUPT')
    await put(files, bytes)
    // Whoever was in the middle of it goes on with the new chunks.
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
  })

  test('files: deleted while it is read: the read fails instead of ending early', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const file = await put(files, content(40_000))
    const reading = files.read(file)
    await reading.next()
    await files.remove({ hash: 'sha256', digest: file.sha256 })
    const rest = async () => {
      for await (const _ of reading);
    }
    expect(await codeOf(rest())).toBe('CASSIO_REFUSED')
  })

  test.each([
    ['in the middle of a chunk', 900_000],
    ['between two chunks', 100 * 4_096],
    ['before anything', 0],
  ])('files: cut off %s: resumes from the start, and from that offset', async (_, cut) => {
    const bytes = content(1_000_003)
    for (const from of ['start', 'end'] as const) {
      const store = new MemoryStore()
      const files = new Files(store)
      const first = files.writer({ size: bytes.length, name: 'x' }, ID)
      await first.open()
      await send(first, bytes.subarray(0, cut))
      expect(await first.suspend()).toBe(cut)
      const before = store.writes
      const second = (await files.resume(ID, from)) as FileWriter
      expect((await files.uploads.find(ID))!.offset).toBe(cut)
      await send(second, bytes.subarray(from === 'start' ? 0 : cut), 7_777)
      const file = await second.finish()
      expect(file.record).toMatchObject({ size: bytes.length, name: 'x', references: 1 })
      expect((await readAll(files, file)).equals(bytes)).toBe(true)
      if (cut > 500_000) expect(store.writes - before).toBeLessThan(60)
      // An answer that was lost: the file does not count twice.
      expect(await files.resume(ID, 'end')).toEqual(file.sha256)
      const late = send(first, bytes.subarray(cut)).then(() => first.finish())
      expect(await codeOf(late)).toBe('CASSIO_REFUSED')
    }
  })

  test.each([100, 5_000])(
    'files: %i more bytes by the same writer, cut off before they count: resumes before them',
    async (more) => {
      const store = new MemoryStore()
      const files = new Files(store)
      const bytes = content(20_000)
      const first = files.writer({ size: bytes.length }, ID)
      await send(first, bytes.subarray(0, 5_000))
      await first.suspend()
      await send(first, bytes.subarray(5_000, 6_000))
      await first.suspend()
      await send(first, bytes.subarray(6_000, 6_000 + more))
      store.onCall = (what) => {
        if (what === 'change') throw new CassioError('CASSIO_CLOSED', 'the node stops')
      }
      expect(await codeOf(first.suspend())).toBe('CASSIO_CLOSED')
      store.onCall = () => {}
      const second = (await files.resume(ID, 'end')) as FileWriter
      expect(second.position).toBe(6_000)
      await send(second, bytes.subarray(6_000))
      const file = await second.finish()
      expect((await readAll(files, file)).equals(bytes)).toBe(true)
      await files.remove({ hash: 'sha256', digest: file.sha256 })
      expect(kinds(store)).toBe('')
    },
  )

  test('files: another file under the same upload, or two writers that resume it: refused', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(100_000)
    const first = files.writer({}, ID)
    await send(first, bytes.subarray(0, 50_000))
    await first.suspend()
    const other = (await files.resume(ID, 'start')) as FileWriter
    expect(await codeOf(send(other, content(100_001)))).toBe('CASSIO_REFUSED')
    const [one, two] = [
      await files.resume(ID, 'end'),
      await files.resume(ID, 'end'),
    ] as FileWriter[]
    await send(two!, bytes.subarray(50_000))
    const late = send(one!, bytes.subarray(50_000)).then(() => one!.finish())
    expect(await codeOf(late)).toBe('CASSIO_REFUSED')
    const file = await two!.finish()
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
  })

  test('files: the stored part of an upload has changed: it does not become a file', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(100_000)
    const first = files.writer({ size: bytes.length }, ID)
    await send(first, bytes.subarray(0, 50_000))
    await first.suspend()
    const [chunk] = [...store.values.keys()].filter((key) => key.includes('files\0c'))
    store.values.get(chunk!)![0]! ^= 1
    const second = (await files.resume(ID, 'end')) as FileWriter
    await send(second, bytes.subarray(50_000))
    expect(await codeOf(second.finish())).toBe('CASSIO_REFUSED')
    expect(await files.find(readFileName(hashOf(bytes)))).toBeUndefined()
  })

  test('files: calls that fail for a while: repeated; an answer that is lost counts once', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    let calls = 0
    store.onCall = () => {
      calls += 1
      if (calls % 3 === 0) throw new CassioError('CASSIO_TIMEOUT', 'late', { applied: 'unknown' })
    }
    const change = store.change.bind(store)
    let lost = 0
    store.change = async (keys, decide) => {
      const result = await change(keys, decide)
      lost += 1
      if (lost % 2 === 1) throw new CassioError('CASSIO_CONNECTION', 'lost', { applied: 'unknown' })
      return result
    }
    const bytes = content(600_000)
    const file = await put(files, bytes)
    expect(file.record.references).toBe(1)
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
    expect(store.pauses).toBeGreaterThan(0)
  })

  test('files: the last chunk is refused: the upload fails, and no file is made', async () => {
    const store = new MemoryStore()
    const writer = new Files(store).writer({}, ID)
    await send(writer, content(5_000))
    store.onCall = (what, key) => {
      if (what !== 'write' || !key.equals(chunkKey(ID, 1))) return
      throw new CassioError('CASSIO_DISK_FULL', 'write refused: the disk is full')
    }
    expect(await codeOf(writer.finish())).toBe('CASSIO_DISK_FULL')
    expect(kinds(store)).toBe('cu')
  })

  test('files: abandoned uploads: removed after an idle day, and no key is left', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const left = files.writer({}, ID)
    await send(left, content(500_000))
    const other = files.writer()
    await send(other, content(100_001))
    store.nowMs += DAY_MS - 1
    expect(await files.sweep()).toEqual({ kept: 2, removed: 0 })
    await other.suspend()
    store.nowMs += 2
    expect(await files.sweep()).toEqual({ kept: 1, removed: 1 })
    // Whoever comes back too late is told, and leaves nothing behind.
    expect(await codeOf(left.finish())).toBe('CASSIO_REFUSED')
    const again = (await files.resume(other.id, 'end')) as FileWriter
    expect((await again.finish()).record.size).toBe(100_001)
    await files.remove(readFileName(hashOf(content(100_001))))
    expect(kinds(store)).toBe('')
  })

  test('files: an upload is complete, but its finisher has died: it becomes a file', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const bytes = content(50_000)
    const writer = files.writer({ size: bytes.length, name: 'late' }, ID)
    await send(writer, bytes)
    await writer.suspend()
    const name = readFileName(hashOf(bytes))
    await files.sweep()
    expect(await files.find(name)).toBeUndefined()
    store.nowMs += 600_001
    await files.sweep()
    const file = (await files.find(name))!
    expect(file.record).toMatchObject({ name: 'late', references: 1 })
    expect((await readAll(files, file)).equals(bytes)).toBe(true)
    store.nowMs += 600_001
    await files.sweep()
    expect((await files.find(name))!.record.references).toBe(1)
  })

  test('files: an interrupted deletion: finished by the next sweep', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const file = await put(files, content(50_000))
    store.onCall = (what) => {
      if (what === 'remove') throw new CassioError('CASSIO_CLOSED', 'the node stops')
    }
    expect(await files.remove({ hash: 'sha256', digest: file.sha256 })).toBe(0)
    expect(kinds(store)).toBe('cu')
    store.onCall = () => {}
    store.nowMs += 600_001
    expect(await files.sweep()).toEqual({ kept: 0, removed: 1 })
    expect(kinds(store)).toBe('')
  })

  test('files: the disks are full: fails immediately; uploads and files can still be removed', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    const [once, twice] = [await put(files, content(50_000)), await put(files, content(50_001))]
    await put(files, content(50_001))
    const writer = files.writer()
    await send(writer, content(300_000))
    const left = files.writer({}, ID)
    await send(left, content(300_001))
    await left.suspend()
    store.isFull = true
    expect(await codeOf(send(writer, content(300_000)))).toBe('CASSIO_DISK_FULL')
    expect(store.pauses).toBe(0)
    await writer.cancel()
    expect(await files.uploads.find(writer.id)).toBeUndefined()
    store.nowMs += DAY_MS + 1
    expect((await files.sweep()).removed).toBe(1)
    expect(await files.remove({ hash: 'sha256', digest: once.sha256 })).toBe(0)
    expect(await codeOf(files.remove({ hash: 'sha256', digest: twice.sha256 }))).toBe(
      'CASSIO_DISK_FULL',
    )
    const chunks = [...store.values.keys()].filter((key) => /files\0[clt]/.test(key))
    expect(chunks).toHaveLength(13)
    expect((await readAll(files, twice)).length).toBe(50_001)
  })

  test('files: one upload cannot be cleaned up: the others are', async () => {
    const store = new MemoryStore()
    const files = new Files(store)
    for (const byte of [1, 2, 3]) {
      await files.writer({}, Buffer.alloc(16, byte)).open()
    }
    const broken = [...store.values.keys()].filter((key) => key.includes('files\0u'))[1]!
    store.values.set(broken, Buffer.from('no record'))
    store.nowMs += DAY_MS + 1
    expect(await codeOf(files.sweep())).toBe('CASSIO_CORRUPT')
    expect([...store.values.keys()].filter((key) => key.includes('files\0u'))).toEqual([broken])
  })

  test('files: limits: a file that is too large, and a value limit too small for files', async () => {
    const files = new Files(new MemoryStore(4_096))
    const writer = files.writer({ size: 10 })
    expect(await codeOf(writer.write(Buffer.alloc(11)))).toBe('CASSIO_INVALID')
    const large = files.writer()
    expect(await codeOf(large.write(Buffer.alloc(64 * 128 * 4_096 + 1)))).toBe(
      'CASSIO_VALUE_TOO_LARGE',
    )
    expect(() => new Files(new MemoryStore(1_000)).writer()).toThrow('too small for files')
  })

  test.each(['', 'ryan', 'sha256:00', `sha1:${'0'.repeat(64)}`, `md5:${'0'.repeat(32)}`])(
    'files: %j is not a valid file name',
    (text) => {
      expect(() => readFileName(text)).toThrow('a file is named by its SHA-256')
    },
  )
})

test('files: the same file under the same id, after its record has expired: stays whole', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const [bytes, id] = [Buffer.alloc(10_000, 1), Buffer.alloc(16, 7)]
  const upload = async () => {
    const writer = files.writer({}, id)
    await send(writer, bytes)
    return writer.finish()
  }
  await upload()
  store.values.delete(`\xff\0cassiopeia-files\0u${id.toString('latin1')}`)
  const file = await upload()
  expect(file.record.references).toBe(2)
  expect(hashOf(await readAll(files, file))).toBe(hashOf(bytes))
})

test('files: a replica is down: a read follows a new upload, and notices a delete', async () => {
  const store = new MemoryStore()
  const files = new Files(store)
  const bytes = content(20_000)
  const file = await put(files, bytes)
  store.onCall = (_what, _key, scope) => {
    if (scope === 'all') throw new CassioError('CASSIO_UNAVAILABLE', '2 of 3 replicas are live')
  }
  store.values.delete(chunkKey(file.record.upload, 1).toString('latin1'))
  expect(await codeOf(readAll(files, file))).toBe('CASSIO_UNAVAILABLE')
  await put(files, bytes)
  expect(hashOf(await readAll(files, file))).toBe(hashOf(bytes))
  const name = readFileName(hashOf(bytes))
  await files.remove(name)
  await files.remove(name)
  expect(await codeOf(readAll(files, file))).toBe('CASSIO_REFUSED')
})
