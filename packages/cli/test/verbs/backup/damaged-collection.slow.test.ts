import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CassioClient, StoredValue } from '@cassiopeia/client'
import { cellSize } from '@cassiopeia/protocol'
import { storedList } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { GenerationCursor } from '../../../../backup/src/contents/generations'
import { CommandWorld, SECRET } from '../../access/command-world'

describe('cassio restore: a collection was damaged when it was saved', () => {
  const world = new CommandWorld()
  const [address, file] = [join(world.directory, 'db'), join(world.directory, 'old.jsonl')]
  const keyFile = world.write('backup.key', `${'k'.repeat(40)}\n`)
  const run = (line: string) =>
    world.run(line, { CASSIO_SECRET: SECRET, CASSIO_BACKUP_KEY_FILE: keyFile })
  const named = { code: 1, err: expect.stringContaining('Left out: the collection "list"') }

  beforeAll(async () => {
    await world.start({ node: { partitionBits: 10 } })
    const client = new CassioClient({
      contactPoints: world.cluster.contactPoints,
      secret: SECRET,
      ...CLIENT_DEADLINES,
    })
    await client.connect()
    const staged = client.stage('list')
    const page = new StoredValue('dataType', storedList([Buffer.alloc(1e6)]))
    for (let i = 0; i < 8; i += 1) await staged.append(page)
    await staged.commit()
    await client.set('plain', 1)
    await client.disconnect()
    await run(`backup ${address}`)
    const { cellsOf } = GenerationCursor.prototype
    // The first pages of the list can still be read.
    async function* withoutLast(this: GenerationCursor, prefix: Buffer) {
      let large = 0
      for await (const cells of cellsOf.call(this, prefix)) {
        for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
          const size = cellSize(cells, at)
          if (size < 1e6 || ++large < 8) yield cells.subarray(at, at + size)
        }
      }
    }
    jest.spyOn(GenerationCursor.prototype, 'cellsOf').mockImplementation(withoutLast)
  })
  afterAll(() => world.close())

  test('into a cluster: restores the rest, names the key, and exits with 1', async () => {
    await run('del plain')
    expect(await run(`restore ${address} --yes`)).toMatchObject(named)
    expect((await run('get plain')).out).toBe('1')
  })

  test('--to: writes a complete file with the rest, names the key, and exits with 1', async () => {
    expect(await run(`restore ${address} --to ${file}`)).toMatchObject(named)
    expect(readFileSync(file).includes('"page":0')).toBe(true)
    await run('del plain')
    await run('del list')
    expect((await run(`import ${file}`)).code).toBe(0)
    expect((await run(`import ${file} --verify --extra`)).out).toContain('1 key: all equal')
  })
})
