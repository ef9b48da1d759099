import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CassioClient, type ClientOptions, StoredValue } from '@cassiopeia/client'
import { startCluster, storedList } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { deepTest } from '../../../../../test/tiers'
import { runLine } from './run-line'

const FIXTURE = join(__dirname, '../../../../../test/formats/export-fences.jsonl')
const SECRET = 'the secret of this test cluster'
const ACCOUNTS = Array.from({ length: 50 }, (_, i) => `bank/account/${i}`)

describe('export: one moment', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let client: CassioClient
  let folder: string
  const clients: CassioClient[] = []
  const run = (line: string, as = client) => runLine(as, line.replaceAll('@', folder))
  const linesIn = (text: Buffer) =>
    String(text)
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  const refuses = (key: string, fence: bigint) =>
    expect(client.set(key, 'late', { fence })).rejects.toMatchObject({ code: 'CASSIO_FENCED' })

  async function connect(options: Partial<ClientOptions>): Promise<CassioClient> {
    const { contactPoints } = cluster
    clients.push(new CassioClient({ contactPoints, ...CLIENT_DEADLINES, ...options }))
    await clients.at(-1)!.connect()
    return clients.at(-1)!
  }

  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1, node: { sync: 'none', secret: SECRET } })
    client = await connect({ secret: SECRET })
    folder = mkdtempSync(join(tmpdir(), 'cassio-moment-'))
    await client.setMany(ACCOUNTS.map((key) => [key, 0]))
    await client.setMany(Array.from({ length: 400 }, (_, i) => [`bank/${i}`, 'x'.repeat(20_000)]))
  })
  afterAll(async () => {
    await Promise.all(clients.map((each) => each.disconnect()))
    await cluster.close()
    rmSync(folder, { recursive: true })
  })

  test('export: a transaction changes all accounts after each block: all are equal', async () => {
    let round = 0
    const onWrite = () => {
      round += 1
      return client.transaction(async (each) => {
        for (const key of ACCOUNTS) each.set(key, round)
      })
    }
    const { out, notes } = await runLine(client, 'export --prefix bank/', { onWrite })
    const lines = linesIn(out)
    const values = lines.filter(({ key }) => ACCOUNTS.includes(key)).map(({ value }) => value)
    expect(values).toEqual(ACCOUNTS.map(() => 0))
    expect([notes, lines.at(-1)]).toMatchObject([[], { end: { keys: 450, snapshot: true } }])
  })

  test('export: another level, or a user without the grant: the same keys, and a note', async () => {
    const password = 'a long enough password'
    await client.access.addUser('app', { password })
    await client.access.grant('app', { kind: 'read', prefix: 'bank/account/' })
    const app = await connect({ user: 'app', password, tls: { ca: await cluster.ca() } })
    const line = 'export --prefix bank/account/ --stamps'
    const expected = linesIn((await run(line)).out).slice(1, -1)
    for (const [why, { out, notes }] of [
      ['the consistency level QUORUM, not ONE', await run(`${line} --consistency ONE`)],
      ['the grant backup', await run(line, app)],
    ] as const) {
      expect(linesIn(out).slice(1, -1)).toEqual(expected)
      expect(linesIn(out).at(-1).end.snapshot).toBeUndefined()
      expect(notes).toEqual([expect.stringContaining(`not show one moment: that needs ${why}.`)])
    }
    await client.access.grant('app', { kind: 'backup' })
    const said = JSON.parse(String((await run('export @/app --prefix bank/a --json', app)).out))
    expect(said).toMatchObject({ exported: 50, snapshot: true })
  })

  deepTest('import: keys that a lock has guarded: its former holder stays refused', async () => {
    const former = await client.coordination.lock('lock')
    await former.release()
    const held = await client.coordination.lock('lock')
    for (const key of ['guarded/text', 'guarded/list']) {
      await client.set(key, 'v', { fence: held.fence })
    }
    const staged = client.stage('guarded/list')
    const page = new StoredValue('dataType', storedList(Array(3).fill(Buffer.alloc(800_000, 'x'))))
    for (const each of [page, page]) await staged.append(each)
    await staged.commit()
    await held.release()
    await run('export @/fences --prefix guarded/')
    for (const prefix of ['', 'copy/']) {
      await run(`import @/fences --prefix '${prefix}'`)
      expect((await run(`import @/fences --prefix '${prefix}' --verify`)).finding).toBe('found')
      for (const key of ['text', 'list']) await refuses(`${prefix}guarded/${key}`, former.fence)
    }
    const next = await client.coordination.lock('lock')
    expect((await client.set('copy/guarded/text', 'v', { fence: next.fence })).applied).toBe(true)
    await next.release()
  })

  test('import: a file that is dated far ahead: refused, or written without fences', async () => {
    const text = readFileSync(FIXTURE, 'utf8').replace(/"exportedAt":"\d+/, '"exportedAt":"2999')
    writeFileSync(join(folder, 'ahead'), text)
    const line = 'import @/ahead --prefix ahead/ --unchecked'
    await expect(run(line)).rejects.toThrow(/ahead of this cluster's/)
    await run(`${line} --skip-fences`)
    expect((await run(`${line} --verify`)).finding).toBe('found')
    const { key } = linesIn(Buffer.from(text)).find(({ fence }) => fence !== undefined)
    const { stamp } = await client.set(`ahead/${key}`, 'v', { fence: 1n })
    expect(new Date(Number.parseInt(stamp, 10)).getFullYear()).toBeLessThan(2999)
  })

  test('import: the fixture with fences: each key refuses the token before its own', async () => {
    await run(`import ${FIXTURE} --prefix fixture/`)
    const fenced = linesIn(readFileSync(FIXTURE)).filter(({ fence }) => fence !== undefined)
    expect(fenced).toHaveLength(3)
    for (const { key, fence } of fenced) await refuses(`fixture/${key}`, BigInt(fence) - 1n)
  })
})
