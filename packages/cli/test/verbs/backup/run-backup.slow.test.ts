import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startCluster } from '@cassiopeia/server'
import { until } from '../../../../../test/integration/world'
import { main } from '../../../src/main'
import { fakeIo } from '../../fake-io'

const KEY = 'f0'.repeat(32)
const directory = mkdtempSync(join(tmpdir(), 'cassio-backup-'))
let cluster: Awaited<ReturnType<typeof startCluster>>

/** Runs a command line, in which @ stands for the directory. */
async function run(line: string, environment = {}) {
  const args = line.replaceAll('@', `${directory}/`).split(' ')
  const io = fakeIo('', environment)
  const code = await main([...args, '--contact', cluster.contactPoints.join()], io)
  return { code, out: io.out(), err: io.err() }
}

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 })
  writeFileSync(join(directory, 'key'), `${KEY}\n`)
  await run('set ryan jiang')
  expect(await run('backup @db --key-file @key')).toEqual({
    code: 0,
    out: expect.stringMatching(/Z saved a full backup in .*\n {2}why full: it is the first/),
    err: '',
  })
})
afterAll(async () => {
  await cluster.close()
  rmSync(directory, { recursive: true })
})

test.each([
  ['no line end', Buffer.from(KEY)],
  ['a byte-order mark and CRLF', Buffer.from(`\ufeff${KEY}\r\n`)],
  ['UTF-16, as PowerShell writes it', Buffer.from(`\ufeff${KEY}\r\n`, 'utf16le')],
  ['spaces and empty lines', Buffer.from(`\n ${KEY} \n\n`)],
])('backups: a key file with %s: is the same key', async (_, bytes) => {
  writeFileSync(join(directory, 'saved'), bytes)
  const environment = { CASSIO_BACKUP_KEY_FILE: join(directory, 'saved') }
  const { code, out } = await run('backups @db --verify --json', environment)
  expect([code, JSON.parse(out)]).toMatchObject([0, { kind: 'full', verified: true }])
})

test.each([
  ['backup @db', '', /needs --key-file FILE, or --unencrypted\n.*cassio secret/],
  ['backup @db --unencrypted', '', /is encrypted, and no key was given/],
  ['backup @db --unencrypted --key-file @key', '', /exclude each other/],
  ['backup @db --key-file @other --every 1m', 'a1'.repeat(32), /the key is wrong/],
  ['backups @db --key-file @other', 'a1'.repeat(32), /the key is wrong/],
  ['backup @db --key-file @other', 'password', /has 8 characters, and needs 32/],
  ['backup @db --key-file @other', `# the key\n${KEY}`, /has several lines/],
  ['backup @db --key-file @other', '', /is empty/],
  ['backup @db --key-file @none', '', /the key file cannot be read/],
  ['backup @db --key-file @key --every 5', '', /--every: not a duration/],
  ['backup @db --key-file @key --every 10ms', '', /--every must be at least 1s/],
  ['backup @db --stop --full', '', /exclude each other/],
  ['backup @key/db --key-file @key', '', /CASSIO_BUCKET_REFUSED/],
  ['backup gs://acme/db --key-file @key', '', /is not the address of an S3 bucket/],
  ['backups @none --key-file @key', '', /none has no backups/],
])('%s, with the other key %j: is refused', async (line, other, message) => {
  writeFileSync(join(directory, 'other'), other)
  expect(await run(line)).toEqual({ code: 2, out: '', err: expect.stringMatching(message) })
})

test('backups: a pack that is cut off: exit code 1, and its name; the next backup is a full one', async () => {
  const { point } = JSON.parse((await run('backup @plain --unencrypted --json')).out)
  const folder = join(directory, 'plain', point)
  expect(readdirSync(folder).sort()).toEqual(['cells-000000', 'manifest'])
  truncateSync(join(folder, 'cells-000000'), 9)
  expect(await run('backups @plain')).toEqual({
    code: 1,
    out: expect.stringMatching(/^cluster \S+\ntaken .*\n.*Z {2}full .*cells-000000 has 9 bytes/),
    err: expect.stringMatching(/^1 of 1 restore point cannot be restored/),
  })
  expect((await run('backup @plain --unencrypted')).out).toMatch(/why full: the backup is damaged/)
  expect((await run('backup @plain --stop')).out).toMatch(/expects no more backups/)
})

test('backups --verify: a full backup and its increment have damaged packs: names both', async () => {
  await run('repair')
  const packs: string[] = []
  for (const kind of ['full', 'increment']) {
    await run(`set key ${kind}`)
    const saved = JSON.parse((await run('backup @twice --unencrypted --json')).out)
    expect(saved.kind).toBe(kind)
    packs.push(`${saved.point}/cells-000000`)
  }
  for (const pack of packs) {
    const path = join(directory, 'twice', pack)
    writeFileSync(path, readFileSync(path).reverse())
  }
  const { code, out, err } = await run('backups @twice --verify')
  expect([code, packs.filter((pack) => !(out + err).includes(pack))]).toEqual([1, []])
})

test('backup: the address has lost its points: is refused until --start-over; --keep 6m warns', async () => {
  expect(await run('backup @volume --unencrypted')).toMatchObject({ code: 0, err: '' })
  rmSync(join(directory, 'volume'), { recursive: true })
  expect(await run('backup @volume --unencrypted --keep 2w')).toMatchObject({
    code: 2,
    err: expect.stringMatching(/^error CASSIO_REFUSED.*\n.*is mounted/),
  })
  expect(await run('backup @volume --unencrypted --start-over --keep 6m')).toMatchObject({
    code: 0,
    err: expect.stringContaining('m means minutes'),
  })
})

test('backup --every: the key file changes: the schedule goes on with the new key', async () => {
  const path = join(directory, 'changing')
  writeFileSync(path, KEY)
  const io = fakeIo('')
  const line = `backup ${directory}/rekeyed --key-file ${path} --every 1s --json`
  const schedule = main([...line.split(' '), '--contact', cluster.contactPoints.join()], io)
  const points = () => io.out().split('\n').length - 1
  await until('the first point is saved', () => points() > 0)
  writeFileSync(path, 'a1'.repeat(32))
  expect((await run('backup @rekeyed --key-file @changing --full')).code).toBe(0)
  const before = points()
  await until('the schedule saves another point', () => points() > before)
  process.emit('SIGTERM')
  expect(await schedule).toBe(0)
})
