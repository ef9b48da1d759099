import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { renderFileProgress } from '../../../src/output/transfer'
import { runLine } from './run-line'

describe('transfer: put and fetch', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let client: CassioClient
  let directory: string
  const bytes = randomBytes(3_000_000)
  const key = createHash('sha256').update(bytes).digest('hex')
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
    directory = mkdtempSync(join(tmpdir(), 'cassio-files-'))
    writeFileSync(join(directory, 'a.png'), bytes)
  })
  afterAll(async () => {
    await client.disconnect()
    await cluster.close()
    rmSync(directory, { recursive: true })
  })

  /** A line of the shell, in which @ stands for the directory. */
  function run(line: string, signal?: AbortSignal) {
    return runLine(client, line.replaceAll('@', `${directory}/`), { signal, standardInput: bytes })
  }

  test("put: prints the key, and stores the file's name and media type", async () => {
    expect(String((await run('put @a.png')).out)).toBe(`${key}\n`)
    expect(await client.files.info(key)).toMatchObject({ name: 'a.png', type: 'image/png' })
    const said = JSON.parse(String((await run('put @a.png --json')).out))
    expect(said).toMatchObject({ key, size: 3_000_000, references: 1 })
    await run('put - --name b --type text/plain')
    const twice = { name: 'b', type: 'text/plain', references: 2 }
    expect(await client.files.info(key)).toMatchObject(twice)
  })

  test('fetch: to standard output, and to a file that appears once it is complete', async () => {
    expect((await run(`fetch ${key}`)).out.equals(bytes)).toBe(true)
    await run(`fetch ${key} --output @copy`)
    expect(readFileSync(join(directory, 'copy')).equals(bytes)).toBe(true)
    expect(await run(`fetch ${'0'.repeat(64)}`)).toMatchObject({ finding: 'missing' })
  })

  test('fetch: a partial file of an earlier run: is resumed, and damage in it is detected', async () => {
    const part = join(directory, `again.${key.slice(0, 16)}.part`)
    writeFileSync(part, bytes.subarray(0, 1_234_567))
    const get = jest.spyOn(client.files, 'get')
    await run(`fetch ${key} --output @again`)
    expect(get).toHaveBeenCalledWith(key, { start: 1_234_567 })
    get.mockRestore()
    expect(readFileSync(join(directory, 'again')).equals(bytes)).toBe(true)

    writeFileSync(part, randomBytes(1_000))
    await expect(run(`fetch ${key} --output @again`)).rejects.toMatchObject({
      code: 'CASSIO_CORRUPT',
    })
    truncateSync(join(directory, 'again'), 0)
    await run(`fetch ${key} --output @again`)
    expect(readFileSync(join(directory, 'again')).equals(bytes)).toBe(true)
    expect(readdirSync(directory).filter((name) => name.endsWith('.part'))).toEqual([])
  })

  test('fetch: several concurrently to one path: all succeed, and the file is right', async () => {
    const name = key.slice(0, 16)
    writeFileSync(join(directory, `many.${name}.part`), bytes.subarray(0, 100))
    const runs = Array.from({ length: 3 }, () => run(`fetch ${key} --output @many`))
    await Promise.all(runs)
    expect(readFileSync(join(directory, 'many')).equals(bytes)).toBe(true)
    expect(readdirSync(directory).filter((each) => each.endsWith('.part'))).toEqual([])
  })

  test('fetch: an existing file keeps its mode, and a link keeps its target', async () => {
    writeFileSync(join(directory, 'private'), 'old', { mode: 0o600 })
    symlinkSync('private', join(directory, 'link'))
    await run(`fetch ${key} --output @link`)
    expect(lstatSync(join(directory, 'link')).isSymbolicLink()).toBe(true)
    expect(readFileSync(join(directory, 'private')).equals(bytes)).toBe(true)
    expect(statSync(join(directory, 'private')).mode & 0o777).toBe(0o600)
  })

  test('fetch: to a device or a pipe: writes to it, and does not replace it', async () => {
    const pipe = join(directory, 'pipe')
    execFileSync('mkfifo', [pipe])
    const [read] = await Promise.all([readFile(pipe), run(`fetch ${key} --output @pipe`)])
    expect(read.equals(bytes)).toBe(true)
    expect(lstatSync(pipe).isFIFO()).toBe(true)
    expect((await run(`fetch ${key} --output -`)).out.equals(bytes)).toBe(true)
  })

  test('fetch: into a folder: uses the stored name, if that is free and stays in the folder', async () => {
    const folder = join(directory, 'folder')
    mkdirSync(folder)
    const names = ['a.png', '../up', '.hidden', 'back\\slash', '']
    for (const [i, name] of names.entries()) {
      const { key: each } = await client.files.put(`content ${i}`, { name })
      await run(`fetch ${each} --output @folder`)
      expect(readdirSync(folder)).toEqual([i === 0 ? name : each])
      const again = run(`fetch ${each} --output @folder`)
      await expect(again).rejects.toThrow(/folder.* exists/)
      rmSync(join(folder, i === 0 ? name : each))
      await client.files.delete(each)
    }
  })

  test('fetch: a missing file: nothing is written to standard output', async () => {
    const { finding, out } = await run(`fetch ${'0'.repeat(64)}`)
    expect([finding, out.length]).toEqual(['missing', 0])
  })

  test('fetch: a name of the maximum length', async () => {
    const name = 'x'.repeat(255)
    await run(`fetch ${key} --output @${name}`)
    expect(readFileSync(join(directory, name)).equals(bytes)).toBe(true)
  })

  test('put: a file that cannot be opened: is reported, and nothing else fails', async () => {
    const path = join(directory, 'socket')
    const server = createServer().listen(path)
    await once(server, 'listening')
    await expect(run('put @socket')).rejects.toMatchObject({ code: 'CASSIO_STORAGE' })
    server.close()
  })

  test('put: a name with a line break is stored without it', async () => {
    const path = join(directory, 'two\nlines.txt')
    writeFileSync(path, 'two lines')
    const { out } = await run(`put "@two\\nlines.txt"`)
    const info = await client.files.info(String(out).trim())
    expect(info).toMatchObject({ name: 'two_lines.txt', type: 'text/plain' })
  })

  test('put: interrupted: the same command resumes, and the file is complete', async () => {
    const other = randomBytes(4_000_000)
    writeFileSync(join(directory, 'other'), other)
    const aborter = new AbortController()
    const set = jest.spyOn(client, 'set').mockImplementationOnce((...args) => {
      setImmediate(() => aborter.abort())
      return client.set(...args)
    })
    const first = run('put @other', aborter.signal)
    await expect(first).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
    set.mockRestore()
    const { out } = await run('put @other')
    const content = (await client.files.get(String(out).trim()))!.content
    const parts: Buffer[] = []
    for await (const each of content) parts.push(each)
    expect(Buffer.concat(parts).equals(other)).toBe(true)
  })

  test('put: a file changed but kept its modification time: the new content is stored', async () => {
    const path = join(directory, 'same')
    writeFileSync(path, 'one')
    const first = String((await run('put @same')).out)

    const { atime, mtime } = statSync(path)
    utimesSync(path, atime, mtime)
    await run('put @same')
    writeFileSync(path, 'two')
    utimesSync(path, atime, mtime)
    const second = String((await run('put @same')).out)
    expect(second).not.toBe(first)
    expect(second.trim()).toBe(createHash('sha256').update('two').digest('hex'))
  })

  test('put: one file under two names counts twice; a repeated command says that it does not', async () => {
    writeFileSync(join(directory, 'dump'), 'a dump')
    const stored = String((await run('put @dump --name backup-7')).out).trim()
    expect((await run('put @dump --name backup-8')).notes).toEqual([])
    expect((await run('put @dump --name backup-8')).notes.join()).toContain('not counted again')
    expect(await client.files.info(stored)).toMatchObject({ name: 'backup-8', references: 2 })
  })

  test('put: two links to one file count twice', async () => {
    writeFileSync(join(directory, 'linked'), 'a linked file')
    for (const link of ['monday', 'tuesday']) symlinkSync('linked', join(directory, link))
    const stored = String((await run('put @monday')).out).trim()
    expect((await run('put @tuesday')).notes).toEqual([])
    expect(await client.files.info(stored)).toMatchObject({ name: 'tuesday', references: 2 })
  })

  test('put: the same file counts once, also after others have put and deleted it', async () => {
    writeFileSync(join(directory, 'once'), 'x'.repeat(10_000))
    const put = async () => JSON.parse(String((await run('put @once --json')).out))
    expect(await put()).toMatchObject({ references: 1 })
    const { key: once } = await client.files.put('x'.repeat(10_000))
    expect(await put()).toMatchObject({ references: 2 })
    expect([await client.files.delete(once), await client.files.delete(once)]).toEqual([1, 0])
    for (let i = 0; i < 3; i += 1) expect(await put()).toMatchObject({ references: 1 })
  })

  test('files: lists the stored files, and --delete undoes one put at a time', async () => {
    for await (const file of client.files.list()) {
      while ((await client.files.delete(file.key)) !== 0);
    }
    await run('put @a.png')
    await run('put - --name b')
    const line = `${key}\t2.9 MiB\t2\timage/png\t"b"\n`
    expect(String((await run('files')).out)).toBe(line)
    expect(String((await run(`files ${key}`)).out)).toBe(line)
    expect(String((await run(`files ${key} --delete`)).out)).toBe('1 left\n')
    expect(String((await run(`files ${key} --delete`)).out)).toBe('deleted\n')
    expect(await run(`files ${key} --delete`)).toMatchObject({ finding: 'missing' })
    expect(await run(`files ${key}`)).toMatchObject({ finding: 'missing' })
    expect(String((await run('files')).out)).toBe('')
    await expect(run('files --delete')).rejects.toThrow('needs the KEY')
  })

  test('progress: shows share, size, time left and rate', () => {
    const progress = { keys: 0, bytes: 2 ** 30, share: 0.5 }
    expect(renderFileProgress(progress, 2 ** 20, 20_400)).toMatch(
      /50% {2}1 GiB {2}20s left {2}1 MiB\/s$/,
    )
  })
})
