import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InlineWorkers, nodePorts } from '@cassiopeia/env'
import { startNode } from '@cassiopeia/server'
import { loadSalvage, openStore } from '@cassiopeia/storage'
import { freePorts, LOCAL_HOST, until } from '../integration/world'

const real = nodePorts()
const ports = { ...real, workers: new InlineWorkers(real) }
let root: string
let first: string
let second: string
let link: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'cassio-paths-'))
  first = join(root, 'releases', 'first')
  second = join(root, 'releases', 'second')
  link = join(root, 'link')
  for (const directory of [first, second]) mkdirSync(directory, { recursive: true })
  symlinkSync(first, link, 'junction')
})

afterEach(() => rmSync(root, { recursive: true }))

function pointLinkAtSecond(): void {
  unlinkSync(link)
  symlinkSync(second, link, 'junction')
}

test('a store stays in its directory when its path begins to lead elsewhere', async () => {
  const store = await openStore({ directory: link }, ports)
  try {
    pointLinkAtSecond()
    await store.set('key', 'value')
    await store.flush()
  } finally {
    await store.close()
  }
  expect(readdirSync(second)).toEqual([])
  expect(readdirSync(join(first, 'tables'))).toHaveLength(1)
})

test('a new node stays in its directory when its path begins to lead elsewhere', async () => {
  const port = await freePorts(1)
  const listen = `${LOCAL_HOST}:${port}`
  const node = await startNode({ listen, found: true, dataDirectory: `${link}/data`, ports })
  try {
    pointLinkAtSecond()
    await node.formed
  } finally {
    await node.close()
  }
  expect(readdirSync(second)).toEqual([])
  expect(readdirSync(join(first, 'data'))).toContain('cluster-map')
  expect(readdirSync(join(first, 'data'))).not.toContain('LOCK')
})

test('a path with two dots after a link leads where it does for other programs', async () => {
  const store = await openStore({ directory: `${link}/../data` }, ports)
  try {
    await store.snapshot(`${link}/../copy`)
  } finally {
    await store.close()
  }
  for (const name of ['data', 'copy']) {
    expect(readdirSync(`${link}/../${name}`)).toContain('MANIFEST')
  }
})

async function keysIn(directory: string): Promise<string[]> {
  const store = await openStore({ directory }, ports)
  const keys: string[] = []
  for await (const key of store.keys()) keys.push(`${key}`)
  await store.close()
  return keys
}

test('a store without the folder of its log is refused, unless the folder was empty', async () => {
  const store = await openStore({ directory: first }, ports)
  await store.set('key', 'value')
  await store.close()
  const [log, away] = [join(first, 'commit-log'), join(root, 'away')]
  renameSync(log, away)
  await expect(keysIn(first)).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  renameSync(away, log)
  const again = await openStore({ directory: first }, ports)
  await again.flush()
  await again.snapshot(second)
  await again.close()
  rmdirSync(join(second, 'commit-log'))
  expect(await keysIn(second)).toEqual(['key'])
})

describe('salvage takes no deleted key from a segment that is only kept for its values', () => {
  const deleted = Array.from({ length: 2_000 }, (_, i) => `deleted-${i}`)
  const live = ['large', ...Array.from({ length: 2_000 }, (_, i) => `live-${i}`)].sort()
  const filesIn = (folder: string) =>
    readdirSync(join(first, folder)).map((name) => join(first, folder, name))
  const addEmptyTable = (number: string) =>
    writeFileSync(join(first, 'tables', `${number.padStart(16, '0')}.table`), '')
  const flipByte = (path: string, share: number) => {
    const bytes = readFileSync(path)
    bytes[Math.floor(bytes.length * share)]! ^= 1
    writeFileSync(path, bytes)
  }
  const setAside = () => {
    for (const path of [...filesIn('tables'), ...filesIn('commit-log')]) {
      renameSync(path, `${path}.damaged-1`)
    }
  }

  test.each([
    ['the last table is unfinished', () => addEmptyTable('9999')],
    ['an earlier table is unfinished', () => addEmptyTable('0')],
    ['a block is damaged, and its keys are recovered', () => flipByte(filesIn('tables')[0]!, 0.5)],
    ['the files were set aside', setAside],
  ])('%s', async (_, harm) => {
    const store = await openStore({ directory: first }, ports)
    await store.batch([...deleted, ...live].map((key) => ({ type: 'set', key, value: 'value' })))
    await store.set('large', Buffer.alloc(5_000_000))
    await store.flush()
    await store.batch(deleted.map((key) => ({ type: 'del', key })))
    await store.flush()
    // A merge in the background purges the tombstones. `compact` would move the large value too.
    await until('the merge', () => filesIn('tables').length === 1)
    await store.close()
    expect(filesIn('commit-log')).toHaveLength(1)
    unlinkSync(join(first, 'MANIFEST'))
    harm()
    await loadSalvage().salvageStore(real.disk, {
      directory: first,
      partitions: 1,
      featureLevel: 0,
      partitionOf: () => 0,
      isWanted: () => true,
      isManifestLost: true,
      withSetAside: true,
      wallMs: 1,
    })
    const keys = await keysIn(first)
    expect(keys.length).toBe(live.length)
    expect(keys).toEqual(live)
  })
})
