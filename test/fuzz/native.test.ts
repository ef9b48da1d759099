/** Records the requests of the SDK, and sends changed copies in frames with right checksums. */
import { inspect } from 'node:util'
import { CassioClient } from '@cassiopeia/client'
import type { Ports } from '@cassiopeia/env'
import {
  Call,
  decodeCall,
  FrameReader,
  MessageType,
  PREAMBLE,
  pack,
  Request,
} from '@cassiopeia/protocol'
import { type Message, WireClient } from '../../packages/kv/test/node/wire-client'
import { RespClient } from '../../packages/redis/test/resp-client'
import { testSeeds } from '../seed'
import { type FuzzedNode, fuzzNode, SECRET } from './fuzzed-node'

const MUTANTS_PER_REQUEST = 8
const REQUESTS: number[] = [MessageType.GET, MessageType.PUT, MessageType.CALL]

const first = async (source: AsyncIterable<unknown>) => {
  for await (const _ of source) break
}

const STEPS: ((client: CassioClient) => Promise<unknown>)[] = [
  (client) => client.set('key', { list: [1, 'a'] }, { ttlMs: 60_000 }),
  (client) => client.get('key'),
  (client) => client.touch('key', { ttlMs: 90_000 }),
  (client) => client.explain('key'),
  (client) => client.del('key'),
  (client) => client.increment('count', 2, { max: 10 }),
  (client) => client.update('updated', () => 1),
  (client) =>
    client.transaction(async (open) => {
      open.set('to', [await open.get('count')])
      open.del('updated')
    }),
  (client) => first(client.scan({ prefix: 'c' })),
  (client) => first(client.scan({ from: 'a', to: 'z', order: 'key' })),
  async (client) => {
    const watch = client.watch({ prefix: 'c' })
    await watch.started
    await Promise.all([first(watch), client.set('changed', 1)])
  },
  async (client) => {
    const staged = client.stage('copy')
    for await (const { stored } of client.itemPages('list')) await staged.append(stored!)
    await staged.commit()
  },
  async (client) => (await client.coordination.lock('lock')).release(),
  async (client) => {
    const lease = await client.lease('lease')
    await lease.set('leased', 1)
    await client.leases()
    await lease.release()
  },
  (client) => client.files.put(Buffer.from('a file')),
  (client) => client.keyspaces.create('shop', { replicationFactor: 1, ttlMs: 60_000 }),
  (client) => client.keyspace('shop').set('key', 1),
  (client) => client.keyspaces.change('shop', { quotaBytes: 2 ** 30, level: 'ONE' }),
  (client) => client.keyspaces.drop('shop'),
  (client) => client.keyspaces.undrop('shop', { as: 'store' }),
  (client) => client.access.addUser('ryan', { byCertificate: true }),
  (client) => client.access.grant('ryan', { kind: 'write', prefix: 'a/' }),
  (client) => client.access.setLimits('ryan', { connections: 3 }),
  async (client) => {
    const { id } = await client.access.issueToken({ user: 'ryan', ttlMs: 60_000 })
    await client.access.revokeToken(id)
  },
  (client) => Promise.all([client.access.users(), client.access.refusals(), client.hotKeys()]),
  (client) => client.members({ action: 'plan', change: { replicationFactor: 2 } }).catch(() => {}),
  (client) => client.repair(),
  (client) => client.sql.applySchema('CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT)'),
  (client) => client.sql.write(['INSERT INTO items VALUES (?, ?)', [7, 'lamp']]),
  (client) => client.sql.query('SELECT * FROM items WHERE id > :id', { id: 0 }),
  (client) => first(client.sql.subscribe('SELECT * FROM items', [], { key: 'id' })),
]

/** Returns ports that also put each message that they send into `sent`. */
function recording(ports: Ports, sent: Message[]): Ports {
  const dial: Ports['network']['dial'] = (...args) => {
    const connection = ports.network.dial(...args)
    const reader = new FrameReader(2 ** 24, (type, buffer, from, to) => {
      sent.push({ type, body: Buffer.from(buffer.subarray(from, to)) })
    })
    const write = connection.write.bind(connection)
    connection.write = (bytes) => {
      const hasPreamble = PREAMBLE.equals(bytes.subarray(0, PREAMBLE.length))
      reader.push(Buffer.from(bytes.subarray(hasPreamble ? PREAMBLE.length : 0)))
      write(bytes)
    }
    connection.writeAll = (parts) => connection.write(Buffer.concat(parts))
    return connection
  }
  return { ...ports, network: Object.assign(Object.create(ports.network), { dial }) }
}

/** Keeps the id, so that the answer can be found, and renews the deadline. */
function mutantOf({ type, body }: Message, { mutator }: FuzzedNode, deadline: number): Buffer {
  const copy = Buffer.from(body)
  const isCall = type === MessageType.CALL
  copy.writeDoubleBE(deadline, isCall ? Call.deadline : Request.deadline)
  if (isCall && mutator.random.chance(0.85)) {
    const { method, params } = decodeCall(body)
    const changed = pack({ method, params: mutator.value(params) })
    return Buffer.concat([copy.subarray(0, Call.rest), changed])
  }
  const keptBytes = mutator.random.chance(0.8) ? (isCall ? Call.rest : Request.rest) : 4
  return Buffer.concat([copy.subarray(0, keptBytes), mutator.bytes(copy.subarray(keptBytes))])
}

function describeMessage({ type, body }: Message): string {
  try {
    const options = { depth: 6, breakLength: Infinity, maxStringLength: 60, compact: true }
    if (type === MessageType.CALL) return inspect(decodeCall(body), options)
  } catch {}
  return `message ${type}: ${body.toString('hex')}`
}

async function sendMutants(node: FuzzedNode, request: Message): Promise<void> {
  const connect = () =>
    WireClient.connect(node.cluster.simulation, node.address, { secret: SECRET })
  let wire = await connect()
  for (let i = 0; i < MUTANTS_PER_REQUEST; i += 1) {
    if (wire.closed) wire = await connect()
    const mutant = { type: request.type, body: mutantOf(request, node, wire.deadline(500)) }
    wire.raw.length = 0
    wire.messages.length = 0
    wire.send(mutant.type, mutant.body)
    // A request that is past its deadline gets no answer.
    await wire.answer(mutant.body.readUInt32BE(0), 1_000).catch(() => {})
    node.judge(() => describeMessage(mutant), wire.text)
  }
  wire.destroy()
}

/** Random changes seldom replace all parameters, so every method gets that once. */
async function sendWithoutParams(node: FuzzedNode, requests: Message[]): Promise<void> {
  const calls = requests.filter(({ type }) => type === MessageType.CALL)
  const wire = await WireClient.connect(node.cluster.simulation, node.address, { secret: SECRET })
  let id = 0
  for (const method of new Set(calls.map(({ body }) => decodeCall(body).method))) {
    for (const params of [null, undefined, 7]) {
      id += 1
      const head = Buffer.alloc(Call.rest)
      head.writeUInt32BE(id, Call.id)
      head.writeDoubleBE(wire.deadline(500), Call.deadline)
      wire.raw.length = 0
      wire.send(MessageType.CALL, Buffer.concat([head, pack({ method, params })]))
      await wire.answer(id, 1_000).catch(() => {})
      node.judge(() => `${method} with ${params}`, wire.text)
    }
  }
  wire.destroy()
}

testSeeds('fuzz: native requests: no accident, and the node goes on', 1, (seed) =>
  fuzzNode(seed, { secret: SECRET }, async (node) => {
    const { cluster } = node
    const redis = await RespClient.dial(cluster)
    await cluster.run(redis.ask('AUTH', SECRET))
    await cluster.run(redis.ask('RPUSH', 'list', 'a', 'b'))
    const sent: Message[] = []
    const ports = recording(cluster.clientPorts(), sent)
    const client = new CassioClient({ contactPoints: [node.address], secret: SECRET, ports })
    await cluster.run(client.connect())
    // All steps come first, because a mutant may undo what the next step needs.
    for (const step of STEPS) await cluster.run(step(client))
    await cluster.run(client.disconnect())
    const requests = sent.filter(({ type }) => REQUESTS.includes(type))
    expect(requests.length).toBeGreaterThan(STEPS.length)
    await sendWithoutParams(node, requests)
    for (const request of requests) await sendMutants(node, request)
  }),
)

testSeeds('fuzz: native handshakes: no accident, and the node goes on', 1, (seed) =>
  fuzzNode(seed, { secret: SECRET }, async ({ cluster, address, mutator, judge }) => {
    const nonce = Buffer.alloc(32)
    const peer = { nodeId: 'other', address: '2.invalid:9000', generation: 1, featureLevelMax: 9 }
    const hellos = [
      { protocol: 1, role: 'client', nonce, dataTypes: 2, knowsLeaving: true },
      { protocol: 1, role: 'peer', nonce, ...peer },
    ]
    const proofs = [{ proof: nonce }, { login: { user: 'ryan', password: 'cassio_AAAA' } }]
    for (let i = 0; i < 100; i += 1) {
      const parts: unknown[] = [mutator.pick(hellos), mutator.pick(proofs)]
      parts[i % 2] = mutator.value(parts[i % 2])
      const wire = await WireClient.dial(cluster.simulation, address)
      wire.write(PREAMBLE)
      wire.send(MessageType.HELLO, pack(parts[0]))
      wire.send(MessageType.PROOF, pack(parts[1]))
      await wire.untilClosed()
      judge(() => inspect(parts), wire.text)
      expect(wire.messages.map(({ type }) => type)).not.toContain(MessageType.WELCOME)
    }
  }),
)
