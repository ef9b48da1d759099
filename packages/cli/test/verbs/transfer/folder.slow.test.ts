import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { collect } from '../../../../kv/test/node/support'
import { runLine } from './run-line'

const keyOf = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')

describe('transfer: files to a folder and back', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let client: CassioClient
  let folder: string
  const large = randomBytes(3_000_000)
  const small = Buffer.from('small')
  const list = () => join(folder, 'files.jsonl')
  const run = (line: string, signal?: AbortSignal) =>
    runLine(client, line.replaceAll('@', folder), { signal })
  const said = async (line: string) => JSON.parse(String((await run(`${line} --json`)).out))

  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
  })
  afterAll(async () => {
    await client.disconnect()
    await cluster.close()
  })
  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'cassio-folder-'))
    await empty()
    await client.files.put(large, { name: 'a "b".png', type: 'image/png', references: 3 })
    await client.files.put(small)
    await client.files.put('')
  })
  afterEach(() => rmSync(folder, { recursive: true }))

  async function empty() {
    for await (const { key } of client.files.list()) {
      while ((await client.files.delete(key)) !== 0);
    }
  }

  async function listed() {
    const files = []
    for await (const { storedAtMs: _, ...file } of client.files.list()) files.push(file)
    return files.sort((a, b) => (a.key < b.key ? -1 : 1))
  }

  test('save, then load into an empty cluster: restores all files and their reference counts', async () => {
    const before = await listed()
    expect(await said('files --save @')).toMatchObject({ files: 3, copied: 3, bytes: 3_000_005 })
    expect(readFileSync(join(folder, keyOf(large))).equals(large)).toBe(true)
    expect(readdirSync(folder)).toHaveLength(4)
    await client.files.put('more')
    expect(await said('files --save @')).toMatchObject({ files: 4, copied: 1, bytes: 4 })

    await empty()
    expect(await said('files --load @')).toMatchObject({ files: 4, stored: 4 })
    await client.files.delete(keyOf(Buffer.from('more')))
    expect(await listed()).toEqual(before)
    // Whoever has put one more, or taken one back, since the backup was made is right.
    await client.files.delete(keyOf(large))
    expect(await said('files --load @')).toMatchObject({ files: 4, stored: 1 })
    expect((await client.files.info(keyOf(large)))!.references).toBe(2)
  })

  test('a nightly run against a new, empty cluster: the list and the export stay', async () => {
    const before = await listed()
    await client.set('key', 'value')
    await run('export @/nightly.jsonl.gz')
    const exported = readFileSync(join(folder, 'nightly.jsonl.gz'))
    await run('files --save @/now')
    await run('files --save @/released')
    const released = join(folder, 'released', 'files.jsonl')
    writeFileSync(released, readFileSync(released, 'utf8').replace(/,"clusterId":"\w+"/g, ''))

    await client.disconnect()
    await cluster.close()
    cluster = await startCluster({ nodes: 1 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
    await client.files.put(small)
    for (let night = 0; night < 2; night += 1) {
      await run('export @/nightly.jsonl.gz')
      for (const name of ['now', 'released']) {
        expect(await said(`files --save @/${name}`)).toMatchObject({ files: 1, ofOtherClusters: 2 })
      }
    }
    const kept = readdirSync(folder).filter((name) => name.endsWith('-nightly.jsonl.gz'))
    expect(kept.map((name) => readFileSync(join(folder, name)))).toEqual([exported])
    await run('files --load @/released')
    expect(await listed()).toEqual(before)
    expect(await said('files --save @/now')).toMatchObject({ files: 3, ofOtherClusters: 0 })
  })

  test('save: a list of a release, from this cluster: a deleted file leaves it', async () => {
    await run('files --save @')
    writeFileSync(list(), readFileSync(list(), 'utf8').replace(/,"clusterId":"\w+"/g, ''))
    await client.files.delete(keyOf(small))
    expect(await said('files --save @')).toMatchObject({ files: 2, ofOtherClusters: 0 })
  })

  test.each([
    'files --save s3://acme/files',
    'export s3://acme/db.jsonl',
    'export gs://acme/db.csv --format csv',
    `fetch ${keyOf(small)} --output s3://acme/file`,
  ])('%s: is refused, and not written to a local folder', async (line) => {
    await expect(run(line)).rejects.toMatchObject({ advice: expect.stringMatching(/backup s3/) })
  })

  test('save: a folder that it creates is private to its owner', async () => {
    await run('files --save @/new/files')
    expect(statSync(join(folder, 'new', 'files')).mode & 0o777).toBe(0o700)
  })

  test('load: reads a list that a Windows editor has saved', async () => {
    await run('files --save @')
    const before = await listed()
    const text = readFileSync(list(), 'utf8').replaceAll('\n', '\r\n')
    writeFileSync(list(), Buffer.concat([Buffer.from([0xff, 0xfe]), Buffer.from(text, 'utf16le')]))
    await empty()
    await run('files --load @')
    expect(await listed()).toEqual(before)
  })

  test('load: a damaged file is refused and leaves nothing; a missing one is named', async () => {
    await run('files --save @')
    await empty()
    const path = join(folder, keyOf(large))
    const wrong = Buffer.from(large)
    wrong[2_000_000]! ^= 1
    writeFileSync(path, wrong)
    await expect(run('files --load @')).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
    expect(await client.files.info(keyOf(wrong))).toBeUndefined()
    rmSync(path)
    await expect(run('files --load @')).rejects.toThrow(path)
    execFileSync('mkfifo', [path])
    await expect(run('files --load @')).rejects.toThrow('is not a file')
  })

  test('save: interrupted: the same command resumes', async () => {
    const aborter = new AbortController()
    const get = jest.spyOn(client.files, 'get').mockImplementationOnce((...call) => {
      aborter.abort()
      return client.files.get(...call)
    })
    await expect(run('files --save @', aborter.signal)).rejects.toMatchObject({
      code: 'CASSIO_ABORTED',
    })
    get.mockRestore()
    expect(readdirSync(folder)).not.toContain('files.jsonl')
    expect(await said('files --save @')).toMatchObject({ files: 3 })
    expect(readdirSync(folder).filter((name) => name.endsWith('.part'))).toEqual([])
  })

  test('save: a file that is deleted meanwhile: is left out', async () => {
    const get = jest.spyOn(client.files, 'get').mockImplementationOnce(async (key, range) => {
      while ((await client.files.delete(key)) !== 0);
      return client.files.get(key, range)
    })
    expect(await said('files --save @')).toMatchObject({ files: 2, copied: 2 })
    get.mockRestore()
    expect(readdirSync(folder)).toHaveLength(3)
    expect(readFileSync(list(), 'utf8').trim().split('\n')).toHaveLength(2)
  })

  test('save: a damaged file is named, and all others are saved and can be loaded', async () => {
    const prefix = Buffer.from('\xff\0cassiopeia-files\0c', 'latin1')
    const chunks = await collect(client.keys({ prefix, keyEncoding: 'buffer' }))
    for (const chunk of chunks) await client.del(chunk)
    await expect(run('files --save @')).rejects.toMatchObject({
      code: 'CASSIO_CORRUPT',
      message: expect.stringContaining(keyOf(large)),
    })
    await empty()
    expect(await said('files --load @')).toMatchObject({ files: 2, stored: 2 })
  })

  test.each(['files --save @', `fetch ${keyOf(small)} --output @/${keyOf(small)}`])(
    '%s: a partial file that is too long is deleted, and the repeat succeeds',
    async (line) => {
      const path = join(folder, keyOf(small))
      writeFileSync(`${path}.${keyOf(small).slice(0, 16)}.part`, 'small, and more')
      await expect(run(line)).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
      await run(line)
      expect(readFileSync(path)).toEqual(small)
    },
  )

  test.each(['files --save @', `fetch ${keyOf(large)}`])(
    '%s: is interrupted while the nodes send nothing',
    async (line) => {
      const aborter = new AbortController()
      const get = jest.spyOn(client.files, 'get').mockImplementationOnce(async (...call) => {
        const file = (await client.files.get(...call))!
        file.content._read = () => aborter.abort()
        return file
      })
      await expect(run(line, aborter.signal)).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
      get.mockRestore()
    },
  )

  test('no files: an empty list; no list: advice; --save with --load: refused', async () => {
    await empty()
    await client.files.put(small)
    expect(String((await run('files --save @')).out)).toMatch(/^1 file is in /)
    await empty()
    expect(await said('files --save @')).toMatchObject({ files: 0 })
    expect(await said('files --load @')).toMatchObject({ files: 0 })
    rmSync(list())
    await expect(run('files --load @')).rejects.toThrow('does not exist')
    await expect(run('files --load @ --save @')).rejects.toThrow('cannot be combined')
    writeFileSync(list(), '{"key":"../../etc/passwd"}\n')
    await expect(run('files --load @')).rejects.toThrow('does not describe a file')
  })

  test('export: warns that stored files are not included', async () => {
    await client.set('k', 'v')
    expect((await run(`export @/keys.jsonl`)).notes.join()).toContain('cassio files --save')
    expect((await run(`export @/keys.jsonl --prefix k`)).notes).toEqual([])
    await empty()
    expect((await run(`export @/keys.jsonl`)).notes).toEqual([])
  })
})
