import { type CassioError, cellKey, MessageType, type ScanParams } from '@cassiopeia/protocol'
import { World } from '../world'

async function collect<T>(source: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = []
  for await (const item of source) items.push(item)
  return items
}

async function filled(
  count: number,
): Promise<{ world: World; client: Awaited<ReturnType<World['connected']>> }> {
  const world = await World.make()
  const client = await world.connected()
  const entries = Array.from(
    { length: count },
    (_, n) => [`k${String(n).padStart(3, '0')}`, n] as const,
  )
  await world.run(client.setMany(entries))
  return { world, client }
}

function scans(world: World): ScanParams[] {
  return world.all
    .flatMap((node) => node.ofType(MessageType.CALL))
    .filter(({ call }) => call.method === 'scan')
    .map(({ call }) => call.params as ScanParams)
}

describe('client: scans', () => {
  it('client: keys: all of them, each once, page by page', async () => {
    const { world, client } = await filled(95)
    const keys = await world.run(collect(client.keys({ pageSize: 10 })))
    expect(keys).toEqual(Array.from({ length: 95 }, (_, n) => `k${String(n).padStart(3, '0')}`))
    expect(scans(world)).toHaveLength(10)
    expect(scans(world).every(({ keysOnly, limit }) => keysOnly && limit === 10)).toBe(true)
  })

  it('client: scan: with values and stamps; the prefix and level travel', async () => {
    const { world, client } = await filled(30)
    const entries = await world.run(
      collect(client.scan<number>({ prefix: 'k02', consistency: 'ALL' })),
    )
    expect(entries).toHaveLength(10)
    expect(entries[3]).toEqual({ key: 'k023', value: 23, stamp: expect.stringMatching(/^\d+-0-/) })
    expect(scans(world)).toEqual([expect.objectContaining({ level: 'ALL', keysOnly: false })])
  })

  it('client: scan: a value that cannot be decoded: only that entry fails, and the scan continues', async () => {
    const { world, client } = await filled(3)
    const { cells } = world.cluster
    const [id, cell] = [...cells].find(([, each]) => cellKey(each, 0).toString() === 'k001')!
    // An extension that nobody packs, in the place of the number 1.
    const damaged = Buffer.concat([cell.subarray(0, -1), Buffer.from([0xd4, 0x01, 0x00])])
    damaged.writeUInt32BE(damaged.length, 0)
    cells.set(id, damaged)
    const entries = await world.run(collect(client.scan()))
    expect(entries.map(({ key, value }) => [key, value])).toEqual([
      ['k000', 0],
      ['k001', undefined],
      ['k002', 2],
    ])
    expect(entries[1]!.error).toMatchObject({ code: 'CASSIO_CORRUPT' })
    expect(entries[0]).not.toHaveProperty('error')
  })

  it('client: pages are fetched on demand: leaving early fetches no more', async () => {
    const { world, client } = await filled(50)
    const first = async () => {
      for await (const key of client.keys({ pageSize: 10 })) return key
      return undefined
    }
    expect(await world.run(first)).toBe('k000')
    expect(scans(world)).toHaveLength(1)
  })

  it.each([
    [0, 10, []],
    [1, 10, [1]],
    [10, 10, [10]],
    [25, 10, [10, 10, 5]],
    [12, undefined, [12]],
    [200, 30, [30, 30, 30]],
  ])(
    'client: scan: limit %s, pages of %s: returns that many entries, and fetches no more',
    async (limit, pageSize, asked) => {
      const { world, client } = await filled(80)
      const keys = await world.run(collect(client.keys({ limit, pageSize })))
      expect(keys).toHaveLength(Math.min(limit, 80))
      expect(
        scans(world)
          .map((page) => page.limit)
          .toSorted((a, b) => b - a),
      ).toEqual(asked)
      const entries = await world.run(collect(client.withPrefix('k').scan({ limit, pageSize })))
      expect(entries.map(({ key }) => `k${key}`)).toEqual(keys)
    },
  )

  it('client: keys that are not text: Buffers on request, an error otherwise', async () => {
    const world = await World.make()
    const client = await world.connected()
    const odd = Buffer.from([0xff, 0xfe])
    await world.run(client.set(odd, 1))
    await world.run(client.set('\ufffd', 2))
    expect(await world.run(collect(client.keys({ keyEncoding: 'buffer' })))).toEqual([
      Buffer.from('\ufffd'),
      odd,
    ])
    const error = await world.failure(collect(client.keys()))
    expect(error).toMatchObject({ code: 'CASSIO_INVALID' })
    expect(error.message).toContain('fffe')
    expect(await world.run(collect(client.keys({ prefix: '\ufffd' })))).toEqual(['\ufffd'])
  })

  it('client: wrong options: thrown at once', async () => {
    const world = await World.make()
    const client = await world.connected()
    expect(() => client.keys({ pageSize: 0 })).toThrow(RangeError)
    expect(() => client.keys({ pageSize: 10_001 })).toThrow(RangeError)
    for (const limit of [-1, 1.5, Number.NaN, '10' as never]) {
      expect(() => client.keys({ limit })).toThrow(RangeError)
    }
    expect(() => client.keys({ keyEncoding: 'latin1' as never })).toThrow(RangeError)
    expect(() => client.scan({ prefx: 'k' } as never)).toThrow(TypeError)
  })

  it('client: the node is lost between pages: another node continues', async () => {
    const { world, client } = await filled(60)
    const keys: string[] = []
    const walk = async () => {
      for await (const key of client.keys({ pageSize: 10 })) {
        keys.push(key)
        if (keys.length === 25) world.process('n1').kill()
        if (keys.length === 35) world.process('n2').pause()
      }
    }
    const { ms } = await world.timed(walk)
    expect(new Set(keys).size).toBe(60)
    expect(keys).toHaveLength(60)
    expect(ms).toBeLessThan(200)
  })

  it('client: scan: its signal is aborted within a page: no further key comes', async () => {
    const { world, client } = await filled(5)
    const aborter = new AbortController()
    const keys = client.keys({ signal: aborter.signal })
    await world.run(keys.next())
    aborter.abort()
    expect(await world.failure(keys.next())).toMatchObject({ code: 'CASSIO_ABORTED' })
  })

  it('client: scan: an outage ends before a slow reader needs the next page: it goes on', async () => {
    const { world, client } = await filled(8)
    const keys = client.keys({ pageSize: 2, timeoutMs: 100 })
    for (let i = 0; i < 4; i += 1) await world.run(keys.next())
    await world.simulation.advance(20)
    for (const node of world.all) node.script = ({ type }) => type === MessageType.CALL
    await world.run(keys.next())
    await world.simulation.advance(500)
    for (const node of world.all) node.script = () => false
    expect(await world.run(collect(keys))).toEqual(['k005', 'k006', 'k007'])
  })

  it('client: scan: an empty `after` under a prefix: refused, unless keys come in order', async () => {
    const { client } = await filled(1)
    const prefixed = client.withPrefix('k')
    expect(() => prefixed.keys({ after: '' })).toThrow('the key has 0 bytes')
    expect(() => prefixed.keys({ after: '', order: 'key' })).not.toThrow()
  })

  it.each<[string, unknown]>([
    ['no page', null],
    ['no cells', { cells: 7 }],
    ['cells of text', { cells: 'cell' }],
    ['a damaged cell', { cells: Buffer.alloc(40) }],
    ['a next without a place', { cells: Buffer.alloc(0), next: {} }],
    ['a next that is where we are', { cells: Buffer.alloc(0), next: { partition: 0 } }],
    ['a next that goes back', { cells: Buffer.alloc(0), next: { partition: -1 } }],
    [
      'a next with a key of text',
      { cells: Buffer.alloc(0), next: { partition: 0, afterKey: 'k' } },
    ],
  ])('client: a page with %s: CASSIO_PROTOCOL', async (_, page) => {
    const { world, client } = await filled(1)
    for (const node of world.all) {
      node.script = (request) => {
        if (request.type === MessageType.CALL) request.result(page)
        return request.type === MessageType.CALL
      }
    }
    const error = (await world.failure(collect(client.scan()))) as CassioError
    expect(error).toMatchObject({ code: 'CASSIO_PROTOCOL' })
  })

  it('client: an empty page with a cursor: is not the end', async () => {
    const { world, client } = await filled(3)
    for (const node of world.all) {
      node.script = (request) => {
        const { partition } = (
          request.type === MessageType.CALL ? request.call.params : {}
        ) as ScanParams
        if (partition !== 0) return false
        request.result({ cells: Buffer.alloc(0), next: { partition: 7 } })
        return true
      }
    }
    expect(await world.run(collect(client.keys()))).toEqual(['k000', 'k001', 'k002'])
  })
})
