import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { CassioClient } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { warnOfOmissions } from '../../packages/cli/src/commands/cluster/bring-up'
import { readState, writeState } from '../../packages/cli/src/local-cluster/state-file'
import { MemoryClient } from '../../packages/cli/test/verbs/transfer/memory-client'
import { runLine } from '../../packages/cli/test/verbs/transfer/run-line'
import { readFileList, saveFileList } from '../../packages/transfer/src/files/file-list'
import { CopiedKeys, copiedKeysPath } from '../../packages/transfer/src/redis/copied-keys'
import type { Internal } from '../inside'
import { freeze, frozen, thaw } from './frozen'

const KEYS = 3_000
const LISTED = {
  key: 'ab'.repeat(32),
  type: 'image/png',
  name: 'a.png',
  references: 2,
  storedAtMs: 7,
  clusterId: 'c',
}
const LOCAL_CLUSTER = {
  version: 1,
  replicationFactor: 3,
  secretFile: null,
  tls: true,
  latencyMs: 40,
  nodes: [{ port: 9000, process: null }],
} as const

let directory: string
const pathOf = (name: string) => join(directory, name)

/** Runs a line of the shell, in which @ stands for the directory. */
async function run(line: string, client: MemoryClient, signal?: AbortSignal): Promise<string> {
  const whole = line.replaceAll('@', `${directory}/`)
  return String((await runLine(client as unknown as CassioClient, whole, { signal })).out)
}

async function filledClient(): Promise<MemoryClient> {
  const client = new MemoryClient()
  for (let i = 0; i < KEYS; i += 1) await client.set(`k${1_000 + i}`, { i }, {})
  return client
}

/** Interrupts an export and an import, and writes the smaller files of other commands. */
async function makeFiles() {
  const client = await filledClient()
  await run('export @whole', client)
  const target = new MemoryClient()
  target.failures.push(...Array(2_000), new CassioError('CASSIO_VALUE_TOO_LARGE', 'no'))
  await run('import @whole', target).catch(() => {})

  const stop = new AbortController()
  const scan = client.scan.bind(client)
  client.scan = async function* (options) {
    for await (const entry of scan(options)) {
      if (String(entry.key) === 'k3000') stop.abort()
      yield entry
    }
  }
  await run('export @half', client, stop.signal).catch(() => {})

  await CopiedKeys.open(pathOf('redis.keys')).add(Buffer.from('copied'))
  await saveFileList(directory, [LISTED])
  writeState(directory, LOCAL_CLUSTER)
  return freeze(readdirSync(directory).map((name) => [name, readFileSync(pathOf(name))]))
}

describe('formats: files of the commands of 0.4.0', () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-formats-'))
    const files = await frozen('commands-1', makeFiles)
    for (const [name, bytes] of thaw(files)) writeFileSync(pathOf(name), bytes)
  })
  afterAll(() => rmSync(directory, { recursive: true }))

  test('formats: an interrupted import: is resumed', async () => {
    const client = new MemoryClient()
    expect(await run('import @whole --resume', client)).toMatch(/already imported: 1,\d+ keys/)
    expect(['k1000', 'k3999'].map((key) => key in client.values())).toEqual([false, true])
  })

  test('formats: an interrupted export: is resumed', async () => {
    const client = await filledClient()
    // An export that began again would have this value.
    await client.set('k1000', 'later', {})
    await run('export @half --resume', client)
    const entriesOf = (name: string) => readFileSync(pathOf(name), 'utf8').split('\n').slice(1, -2)
    expect(entriesOf('half')).toEqual(entriesOf('whole'))
  })

  test('formats: the keys that were copied from Redis: are found under the same name', () => {
    const copied = CopiedKeys.open(pathOf('redis.keys'))
    expect(['copied', 'other'].map((key) => copied.has(Buffer.from(key)))).toEqual([true, false])
    const source = { host: 'redis', port: 6379, database: 2 } as Parameters<
      typeof copiedKeysPath
    >[0]
    expect(copiedKeysPath(source, 'c', 'app/', { HOME: '/home' })).toBe(
      join('/home', '.cassio_import', 'redis-6379-2-673012be.keys'),
    )
  })

  test('formats: the list of saved files, and the state of a local cluster: are read', async () => {
    expect(await readFileList(directory)).toEqual([LISTED])
    expect(readState(directory)).toMatchObject(LOCAL_CLUSTER)
  })

  test('formats: an export as CSV: has the types and expiry of its values', async () => {
    const client = new MemoryClient()
    await client.set('a', { name: '=1+1', age: 36, city: '', at: new Date(629) }, {})
    await client.set('b', { name: 'Zoë, "Z"\n', tags: ['x'] }, { expiresAtMs: 4e12 })
    await client.set('-c', Buffer.of(0, 255), {})
    const text = await frozen('csv-1', async () => {
      await run('export @new.csv --format csv', client)
      return readFileSync(pathOf('new.csv'), 'utf8')
    })
    writeFileSync(pathOf('old.csv'), text)
    const verdict = await run('import @old.csv --verify --extra', client)
    expect(verdict).toBe('compared 3 keys: all equal\n')
  })
})

const RENAMING = 'import @rows.csv --key id --rename a=b --omit c --null NULL'

/** Interrupts an import with flags for its columns, and records the settings of a local cluster. */
async function makeLaterFiles() {
  const rows = Array.from({ length: KEYS }, (_, i) => `k${1_000 + i},x,y\n`)
  writeFileSync(pathOf('rows.csv'), `id,a,c\n${rows.join('')}`)
  const target = new MemoryClient()
  target.failures.push(...Array(2_000), new CassioError('CASSIO_VALUE_TOO_LARGE', 'no'))
  await run(RENAMING, target).catch(() => {})
  writeState(directory, { ...LOCAL_CLUSTER, startedWith: ['--files', 'CASSIO_SECRET'] })
  return freeze(readdirSync(directory).map((name) => [name, readFileSync(pathOf(name))]))
}

describe('formats: files of the commands of 0.7.0', () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-formats-'))
    const files = await frozen('commands-2', makeLaterFiles)
    for (const [name, bytes] of thaw(files)) writeFileSync(pathOf(name), bytes)
  })
  afterAll(() => rmSync(directory, { recursive: true }))

  test('formats: an interrupted import with --rename: is resumed with the same flags', async () => {
    const client = new MemoryClient()
    await expect(run('import @rows.csv --key id --resume', client)).rejects.toThrow('other options')
    expect(await run(`${RENAMING} --resume`, client)).toMatch(/already imported: 1,\d+ keys/)
  })

  test('formats: the settings of a local cluster: a start without them warns', () => {
    const write = jest.fn()
    const io: Internal = { environment: {}, errors: { write } }
    warnOfOmissions({ nodeFlags: [] } as Internal, readState(directory), io)
    expect(String(write.mock.calls)).toMatch('was started with --files and CASSIO_SECRET')
  })
})
