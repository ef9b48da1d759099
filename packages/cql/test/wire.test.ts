import { KeyedRandom, Simulation } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import {
  CqlConnection,
  type CqlResponse,
  CqlSession,
  decodeResponse,
  encodeRequest,
} from '../src/client'
import { readLong, writeLong } from '../src/common/bytes'
import { CqlError, CqlErrorCode, type CqlErrorDetails } from '../src/common/errors'
import type { CqlLevel } from '../src/plans/plan'
import { type ColumnSpec, typeText } from '../src/types'
import * as wire from '../src/wire'
import { recordedLines } from './recorded/lines'

const RECORDED = recordedLines('responses.txt').map((line) => {
  const [name, version, flags, opcode, body = ''] = line.split(' ')
  const numbers = { version: Number(version), flags: Number(flags), opcode: Number(opcode) }
  return { name, stream: 7, body: Buffer.from(body, 'hex'), ...numbers } as wire.CqlFrame & {
    name: string
  }
})
const COLUMNS: ColumnSpec[] = [{ keyspace: 'k', table: 't', name: 'v', type: { kind: 'text' } }]

function collector(options: { bodyBytesMax?: number; readsResponses?: boolean } = {}) {
  const frames: wire.CqlFrame[] = []
  const refusals: wire.FrameRefusal[] = []
  const reader = new wire.CqlFrameReader(
    { onFrame: (frame) => frames.push(frame), onRefusal: (refusal) => refusals.push(refusal) },
    options,
  )
  return { reader, frames, refusals }
}

function frameOf(bytes: Buffer): wire.CqlFrame {
  const { reader, frames } = collector({ readsResponses: (bytes[0] as number) >= 0x80 })
  reader.push(bytes)
  expect([frames.length, reader.isWithinFrame]).toEqual([1, false])
  return frames[0] as wire.CqlFrame
}

function encodeAgain(frame: wire.CqlFrame, response: CqlResponse): Buffer {
  const to = { ...frame, warnings: 'warnings' in response ? response.warnings : [] }
  if (response.kind === 'error') return wire.encodeError(to, response.error)
  if (response.kind === 'prepared') {
    const { resultColumns } = response.prepared
    const result = resultColumns.length > 0 ? new wire.ResultMetadata(resultColumns) : undefined
    return wire.encodePrepared(to, { ...response.prepared, result })
  }
  if (!('rows' in response)) return wire.encodeReady(to)
  if (response.change) return wire.encodeSchemaChange(to, response.change)
  if (response.keyspace) return wire.encodeSetKeyspace(to, response.keyspace)
  return response.kind === 'rows' ? wire.encodeRows(to, response) : wire.encodeVoid(to)
}

function randomRequest(random: KeyedRandom, version: wire.CqlVersion): wire.CqlRequest {
  const maybe = <T>(value: T): T | undefined => (random.chance(0.5) ? value : undefined)
  const bytes = (): Buffer => random.bytes(1 + random.below(60))
  const someValues = () =>
    Array.from({ length: random.below(4) }, () =>
      random.chance(0.3) ? (version >= 4 ? maybe(null) : null) : random.bytes(random.below(200)),
    )
  const values = someValues()
  const parameters: wire.QueryParameters = {
    level: random.below(11) as CqlLevel,
    serialLevel: random.chance(0.5) ? 8 : 9,
    values,
    names: values.length > 0 ? maybe(values.map((_, i) => `é${i}`)) : undefined,
    skipsMetadata: random.chance(0.5),
    pageSize: maybe(random.below(2 ** 31)) ?? 0,
    pagingState: maybe(bytes()),
    timestamp: maybe(random.bytes(8).readBigInt64BE()),
    ...(version === 5 && { keyspace: maybe('ks'), nowSeconds: maybe(2 * random.below(2 ** 31)) }),
  }
  const items = [bytes(), 'USE \ufffd'].map((statement) => ({ statement, values: someValues() }))
  const requests: wire.CqlRequest[] = [
    { kind: 'query', text: 'SELECT 😀', parameters },
    { kind: 'execute', id: bytes(), metadataId: version === 5 ? bytes() : undefined, parameters },
    { kind: 'batch', type: 'counter', items, parameters },
    { kind: 'prepare', text: '', keyspace: parameters.keyspace },
    { kind: 'options' },
    { kind: 'startup', options: new Map([['CQL_VERSION', '3.0.0']]) },
    { kind: 'register', events: ['STATUS_CHANGE'] },
    { kind: 'authResponse', token: maybe(bytes()) ?? null },
  ]
  return requests[random.below(requests.length)] as wire.CqlRequest
}

describe('CQL frames', () => {
  test.each(RECORDED)("wire: Cassandra's $name in version $version: the same bytes", (frame) => {
    const { name, ...expected } = frame
    expect(frameOf(encodeAgain(frame, decodeResponse(frame)))).toEqual(expected)
  })

  test("wire: Cassandra's rows: both versions give the table's types", () => {
    const types = RECORDED.filter(({ name }) => name === 'rows').map((frame) => {
      const response = decodeResponse(frame)
      return 'rows' in response && response.columns.map(({ type }) => typeText(type)).join(' ')
    })
    const expected =
      'int text smallint tinyint date duration map<text, frozen<list<int>>> set<uuid> ' +
      'frozen<tuple<int, text>> time u'
    expect(types).toEqual([expected, expected])
  })

  testSeeds('wire: random requests in random chunks: decoded as they were', 4, async (seed) => {
    const random = new KeyedRandom(seed, 'requests')
    const version = (3 + (seed % 3)) as wire.CqlVersion
    const requests = Array.from({ length: 100 }, () => randomRequest(random, version))
    const payload = version >= 4 ? new Map([['x', random.bytes(3)]]) : undefined
    const all = Buffer.concat(
      requests.map((each, i) => encodeRequest({ version, stream: 300 * i, payload }, each)),
    )
    const { reader, frames } = collector()
    for (let at = 0, size = 0; at < all.length; at += size) {
      size = random.below(random.chance(0.8) ? 10 : random.chance(0.9) ? 900 : 20_000)
      reader.push(all.subarray(at, at + size))
      all.subarray(at, at + size).fill(0)
    }
    expect(frames.map(wire.decodeRequest)).toEqual(requests)
    expect(frames.map(({ stream }) => stream)).toEqual(requests.map((_, i) => 300 * i))
    expect(wire.customPayloadOf(frames[0] as wire.CqlFrame)).toEqual(payload)
  })

  test("wire: an EXECUTE of Node's driver: decoded with all its options", () => {
    const { ExecuteRequest } = require('cassandra-driver/lib/requests')
    const { ExecutionOptions } = require('cassandra-driver/lib/execution-options')
    const { Encoder, types } = require('cassandra-driver')
    const options = Object.assign(ExecutionOptions.empty(), {
      getConsistency: () => 6,
      getSerialConsistency: () => 9,
      getFetchSize: () => 77,
      getPageState: () => Buffer.from('page'),
      getOrGenerateTimestamp: () => types.Long.fromNumber(-5),
      getCustomPayload: () => ({ x: Buffer.from('y') }),
      isQueryTracing: () => true,
    })
    const meta = { columns: Array(3).fill({ type: { code: types.dataTypes.text } }) }
    const id = Buffer.from('id')
    const request = new ExecuteRequest('', id, ['é', null, types.unset], options, meta)
    const frame = frameOf(request.write(new Encoder(4, { encoding: {} }), 300))
    expect([frame.stream, wire.asksForTrace(frame)]).toEqual([300, true])
    expect(wire.decodeRequest(frame)).toMatchObject({
      id,
      parameters: {
        level: 6,
        serialLevel: 9,
        values: [Buffer.from('é'), null, undefined],
        pageSize: 77,
        pagingState: Buffer.from('page'),
        timestamp: -5n,
      },
    })
  })

  testSeeds('wire: damaged bodies: only a protocol error is thrown', 2, async (seed) => {
    const random = new KeyedRandom(seed, 'damage')
    const codes = new Set<unknown>()
    for (let i = 0; i < 1000; i++) {
      const isRequest = i % 2 === 0
      const version = random.chance(0.5) ? 4 : 5
      const frame = isRequest
        ? frameOf(encodeRequest({ version, stream: 0 }, randomRequest(random, version)))
        : (RECORDED[random.below(RECORDED.length)] as wire.CqlFrame)
      const body = Buffer.from(frame.body).subarray(0, random.chance(0.8) ? 999 : random.below(40))
      body[random.below(body.length + 1)] = random.chance(0.5) ? 0x7f : random.below(256)
      try {
        if (isRequest) wire.decodeRequest({ ...frame, body })
        else decodeResponse({ ...frame, body })
      } catch (error) {
        codes.add(error instanceof CqlError ? error.code : error)
      }
    }
    expect([...codes]).toEqual([CqlErrorCode.protocol])
  })

  test.each([
    ['060000090500000000', 6, 4],
    ['0200090500000000', 2, 4],
    ['420000090500000000', 66, 4],
  ])(
    'wire: the header %s of version %i: refused in version %i, for good',
    (hex, asked, version) => {
      const { reader, frames, refusals } = collector()
      reader.push(Buffer.from(hex, 'hex'))
      reader.push(encodeRequest({ version: 4, stream: 1 }, { kind: 'options' }))
      expect([frames, refusals]).toMatchObject([[], [{ version, stream: 9, isFatal: true }]])
      expect(refusals[0]?.error.message).toContain(`unsupported protocol version (${asked})`)
      expect(refusals[0]?.error.message).toMatch(/version is 3 and the greatest is 5$/)
    },
  )

  test('wire: a body beyond the limit: refused and skipped, and the next frame is read', () => {
    const { reader, frames, refusals } = collector({ bodyBytesMax: 104 })
    const prepare = (stream: number): Buffer =>
      encodeRequest({ version: 3, stream }, { kind: 'prepare', text: 'x'.repeat(stream) })
    reader.push(Buffer.concat([prepare(101), prepare(100)]))
    expect(refusals).toMatchObject([{ version: 3, stream: 101, isFatal: false }])
    expect(frames).toMatchObject([{ stream: 100 }])
  })

  test('wire: a header that announces 16 MiB: memory follows the bytes that arrive', () => {
    const { reader } = collector()
    reader.push(Buffer.from('04000001070100000000', 'hex'))
    expect([reader.isWithinFrame, reader.bufferedBytes]).toEqual([true, 2])
  })

  const counts = { consistency: 4, received: 1, required: 2 }
  test.each<[keyof typeof CqlErrorCode, CqlErrorDetails, keyof typeof CqlErrorCode]>([
    ['writeTimeout', { ...counts, writeType: 'CAS' }, 'writeTimeout'],
    ['writeFailure', { ...counts, failures: 3, writeType: 'BATCH' }, 'writeTimeout'],
    ['readFailure', { ...counts, failures: 3, isDataPresent: true }, 'readTimeout'],
    ['functionFailure', { keyspace: 'k', functionName: 'f', argumentTypes: ['int'] }, 'invalid'],
  ])('wire: the error %s with a huge message: has its fields', (name, details, inVersion3) => {
    const error = new CqlError(CqlErrorCode[name], '€'.repeat(70_000), details)
    const sent = (version: wire.CqlVersion): CqlError | undefined => {
      const response = decodeResponse(frameOf(wire.encodeError({ version, stream: 0 }, error)))
      return response.kind === 'error' ? response.error : undefined
    }
    expect([sent(4)?.code, sent(4)?.details]).toEqual([error.code, details])
    expect(sent(3)?.code).toBe(CqlErrorCode[inVersion3])
  })

  const reasons = [{ ip: Buffer.of(127, 0, 0, 2), code: 1 }]
  test.each<[keyof typeof CqlErrorCode, wire.CqlVersion, string, string]>([
    ['writeTimeout', 5, '1100', '0003434153 0000'],
    ['casWriteUnknown', 5, '1700', ''],
    ['casWriteUnknown', 4, '1100', '0003434153'],
    ['writeFailure', 5, '1500', '00000001 047f000002 0001 0003434153'],
    ['readFailure', 5, '1300', '00000001 047f000002 0001 00'],
    ['readFailure', 4, '1300', '00000001 00'],
  ])('wire: the error %s in version %i: has the specified bytes', (name, version, code, end) => {
    const error = new CqlError(CqlErrorCode[name], '', { ...counts, reasons, writeType: 'CAS' })
    const frame = frameOf(wire.encodeError({ version, stream: 0 }, error))
    const expected = `0000${code} 0000 0004 00000001 00000002 ${end}`
    expect(frame.body.toString('hex')).toBe(expected.replaceAll(' ', ''))
    expect(frameOf(encodeAgain(frame, decodeResponse(frame)))).toEqual(frame)
  })

  test('wire: named values: bound to every marker of their name', () => {
    const [a, b] = [Buffer.from('a'), Buffer.from('b')]
    const given = { values: [b, a], names: ['b', 'a'] }
    const markers = (names: string) => [...names].map((name) => ({ name }))
    expect(wire.valuesInOrder(markers('aba'), given)).toEqual([a, b, a])
    expect(() => wire.valuesInOrder(markers('ac'), given)).toThrow('no value has the name c')
    expect(() => wire.valuesInOrder(markers('a'), { values: [] })).toThrow('Invalid amount')
  })
})

/**
 * A scripted node with the password 'secret'. A statement's one row has the statement's first
 * value, or else the node's name. Certain texts make the node fail in certain ways.
 */
async function startNode(sim: Simulation, name: string) {
  const process = sim.process(name)
  const prepared = new Set<string>()
  const seen: wire.CqlRequest[] = []
  const answer = (to: wire.ReplyTo, request: wire.CqlRequest): Buffer => {
    const fail = (code: CqlErrorCode): Buffer => wire.encodeError(to, new CqlError(code, 'no'))
    switch (request.kind) {
      case 'startup':
        return wire.encodeAuthenticate(to, 'PasswordAuthenticator')
      case 'authResponse':
        if (`${request.token}` !== '\0ann\0secret') return fail(CqlErrorCode.badCredentials)
        return wire.encodeAuthSuccess(to)
      case 'options':
        return wire.encodeSupported(to, { CQL_VERSION: ['3.4.7'] })
      case 'register': {
        const up = { type: 'STATUS_CHANGE', change: 'UP', ip: Buffer.alloc(4), port: 1 } as const
        return Buffer.concat([wire.encodeEvent(4, up), wire.encodeReady(to)])
      }
      case 'prepare': {
        prepared.add(request.text)
        const shape = { variables: COLUMNS, partitionKeyIndexes: [0], result: undefined }
        return wire.encodePrepared(to, { id: Buffer.from(request.text), ...shape })
      }
      case 'batch':
        if (request.items.every((item) => prepared.has(`${item.statement}`))) {
          return wire.encodeVoid(to)
        }
        return fail(CqlErrorCode.unprepared)
      default: {
        const text = request.kind === 'query' ? request.text : `${request.id}`
        if (request.kind === 'execute' && !prepared.has(text)) return fail(CqlErrorCode.unprepared)
        if (text.startsWith('USE ')) return wire.encodeSetKeyspace(to, text.slice(4))
        if (text === `fail on ${name}`) return fail(CqlErrorCode.writeTimeout)
        const { values, pagingState } = request.parameters
        const next = text === 'paged' && !pagingState ? Buffer.from('next') : undefined
        const rows = [[values[0] ?? Buffer.from(name)]]
        return wire.encodeRows(to, { columns: COLUMNS, rows, pagingState: next })
      }
    }
  }
  const address = { host: name, port: 9042 }
  const listen = () =>
    process.ports.network.listen(address, (socket) => {
      const onFrame = (frame: wire.CqlFrame): void => {
        const request = wire.decodeRequest(frame)
        seen.push(request)
        const text = request.kind === 'query' ? request.text : ''
        const delayMs = text === 'slow' ? 20_000 : process.ports.random.unit() * 10
        if (text === 'hang up') socket.destroy()
        else process.ports.timers.after(delayMs, () => socket.write(answer(frame, request)))
      }
      const reader = new wire.CqlFrameReader({ onFrame, onRefusal: () => socket.destroy() })
      socket.setHandlers({ onData: (chunk) => reader.push(chunk), onClose: () => {} })
    })
  await listen()
  const count = (kind: string): number => seen.filter((each) => each.kind === kind).length
  return { address, process, prepared, seen, count, listen }
}

describe('CQL client', () => {
  const LOGIN = { username: 'ann', password: 'secret' }

  async function start(sim: Simulation) {
    const [a, b] = [await startNode(sim, 'a'), await startNode(sim, 'b')]
    const { ports } = sim.process('client')
    return { sim, a, b, ports, session: new CqlSession(ports, [a.address, b.address], LOGIN) }
  }

  function scenario(
    title: string,
    run: (world: Awaited<ReturnType<typeof start>>) => Promise<void>,
  ) {
    testSeeds(`client: ${title}`, 2, async (seed) => {
      const sim = new Simulation({ seed })
      await sim.run(async () => run(await start(sim)))
    })
  }

  scenario('answers out of order: each reaches its caller', async ({ session, a, b }) => {
    const values = Array.from({ length: 100 }, (_, i) => `v${i}`)
    const results = await Promise.all(values.map((value) => session.run('echo', [value])))
    expect(results).toEqual(values.map((v) => [{ v }]))
    expect([a.count('execute'), a.count('prepare'), b.count('startup')]).toEqual([50, 1, 1])
  })

  scenario('a wrong password or address: different errors', async ({ ports, a }) => {
    await expect(CqlConnection.open(ports, a.address, { password: 'x' })).rejects.toMatchObject({
      code: CqlErrorCode.badCredentials,
    })
    await expect(CqlConnection.open(ports, { host: 'a', port: 1 })).rejects.toMatchObject({
      reason: 'unreachable',
      wasSent: false,
    })
  })

  scenario('the node forgets statements: each is prepared again once', async ({ ports, a }) => {
    const events: unknown[] = []
    const onEvent = (event: unknown): void => void events.push(event)
    const connection = await CqlConnection.open(ports, a.address, { ...LOGIN, onEvent })
    await connection.register(['STATUS_CHANGE'])
    await connection.execute('x')
    a.prepared.clear()
    await Promise.all([connection.execute('x'), connection.execute('x')])
    expect([a.count('prepare'), events]).toMatchObject([2, [{ change: 'UP', port: 1 }]])
    a.prepared.clear()
    const items = ['x', 'y', 'x'].map((text) => ({ text, values: [] }))
    expect(await connection.batch('logged', items)).toMatchObject({ kind: 'void' })
  })

  scenario('a timeout: only a silent node loses its connection', async ({ sim, ports, a }) => {
    const connection = await CqlConnection.open(ports, a.address, LOGIN)
    const timeout = { reason: 'timeout', wasSent: true }
    await expect(connection.query('slow', [Buffer.from('1')])).rejects.toMatchObject(timeout)
    // The late answer to the first request arrives while this one waits.
    const second = await connection.query('slow', [Buffer.from('2')], { timeoutMs: 30_000 })
    expect(`${second.rows}`).toBe('2')
    a.process.pause()
    await expect(connection.query('x')).rejects.toMatchObject(timeout)
    await sim.sleep(6_000)
    await expect(connection.query('x')).rejects.toMatchObject({ reason: 'lost', wasSent: false })
  })

  scenario('failures: only idempotent statements are repeated', async ({ session, a, b }) => {
    await expect(session.run('fail on a')).rejects.toMatchObject({
      code: CqlErrorCode.writeTimeout,
    })
    await expect(session.run('hang up')).rejects.toMatchObject({ reason: 'lost', wasSent: true })
    expect([a.count('query'), b.count('query')]).toEqual([1, 1])
    expect(await session.run('fail on a', [], { isIdempotent: true })).toEqual([{ v: 'b' }])
    // Both attempts have the same timestamp.
    expect(b.seen.at(-1)).toEqual(a.seen.at(-1))
  })

  scenario('a node restarts: it is used again, in the keyspace', async (world) => {
    const { sim, session, b } = world
    await session.run('USE k')
    b.process.kill()
    for (let i = 0; i < 4; i++) expect(await session.run('x')).toEqual([{ v: 'a' }])
    b.process.restart()
    await b.listen()
    await sim.sleep(6_000)
    await session.run('x')
    await sim.sleep(1_000)
    expect((await session.run('paged')).map(({ v }) => v).sort()).toEqual(['a', 'b'])
    expect(b.seen.find(({ kind }) => kind === 'query')).toMatchObject({ text: 'USE k' })
    session.close()
    await expect(session.run('x')).rejects.toMatchObject({ reason: 'closed' })
  })
})

test('wire: 64-bit integers are exact on both sides of the range of numbers', () => {
  const edges = [0n, 2n ** 31n, 2n ** 32n, 2n ** 53n, 2n ** 63n - 2n]
  for (const value of edges.flatMap((edge) => [edge - 1n, edge, edge + 1n, -edge - 1n])) {
    const bytes = Buffer.alloc(9)
    expect(writeLong(bytes, 1, value)).toBe(9)
    expect([bytes.readBigInt64BE(1), readLong(bytes, 1)]).toEqual([value, value])
  }
})
