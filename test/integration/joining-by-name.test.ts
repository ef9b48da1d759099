import { createSocket } from 'node:dgram'
import type { lookup } from 'node:dns'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { nodePorts, TcpNetwork } from '@cassiopeia/env'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import { decode, encode } from 'dns-packet'
import { Cleanup, freePorts, LOCAL_HOST } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

// Linux has all of 127/8.
const testOnLinux = process.platform === 'linux' ? test : test.skip

/** A headless Service, as glibc may sort it for the pod 127.0.0.2: its own address comes first. */
const ownFirst = ((_host: string, _options: object, done: (error: null, all: object[]) => void) => {
  const all = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }))
  process.nextTick(done, null, all)
}) as unknown as typeof lookup

testOnLinux(
  'join: a name that resolves to the node itself first: it founds no second cluster',
  async () => {
    const port = await freePorts(1)
    const folder = mkdtempSync(join(tmpdir(), 'cassio-join-'))
    const nodes: Node[] = []
    const start = async (host: string, options: Partial<NodeOptions>) => {
      const listen = `${host}:${port}`
      const own = { listen, members: [listen], dataDirectory: join(folder, host) }
      const node = await startNode({ ...own, partitionBits: 10, sync: 'none', ...options })
      nodes.push(node)
      return node
    }
    try {
      const network = new TcpNetwork()
      const named = new TcpNetwork(undefined, ownFirst)
      network.dial = (...args) => named.dial(...args)
      const ports = { ...nodePorts(), network }
      // Its first attempt finds no node, so all later ones come while it listens itself.
      const empty = await start('127.0.0.2', { join: [`pods.invalid:${port}`], ports })
      const member = await start('127.0.0.1', { foundImmediately: true })
      expect((await empty.formed).clusterId).toBe((await member.formed).clusterId)
    } finally {
      await Promise.all(nodes.map((node) => node.close()))
      rmSync(folder, { recursive: true })
    }
  },
)

/** A network whose only DNS server is this test's. It answers with these ports, one at a time. */
async function networkWithSrv(answers: (number | 'none')[]): Promise<TcpNetwork> {
  const server = createSocket('udp4', (bytes, from) => {
    const port = answers.shift()
    if (port === undefined) return
    const { id, questions } = decode(bytes)
    const record = { type: 'SRV', name: questions![0]!.name } as const
    const records = port === 'none' ? [] : [{ ...record, data: { port, target: 'a.invalid' } }]
    server.send(
      encode({ type: 'response', id, questions, answers: records }),
      from.port,
      from.address,
    )
  })
  await once(server.bind(0, LOCAL_HOST), 'listening')
  cleanup.add(() => void server.close())
  const local = (_host: string, _options: object, done: () => void) =>
    process.nextTick(done, null, [{ address: LOCAL_HOST, family: 4 }])
  return new TcpNetwork(undefined, local as unknown as typeof lookup, [
    `${LOCAL_HOST}:${server.address().port}`,
  ])
}

test('join: SRV records that are missing, then stale, then right: the node joins', async () => {
  const port = await freePorts(3)
  const start = async (at: number, options: Partial<NodeOptions>) => {
    const own = { listen: `${LOCAL_HOST}:${at}`, dataDirectory: await cleanup.directory() }
    const node = await startNode({ ...own, partitionBits: 10, sync: 'none', ...options })
    cleanup.add(() => node.close())
    return (await node.formed).clusterId
  }
  const clusterId = await start(port, { found: true, foundImmediately: true })
  const ports = { ...nodePorts(), network: await networkWithSrv(['none', port + 2, port]) }
  expect(await start(port + 1, { join: ['srv:_cassio._tcp.db.invalid'], ports })).toBe(clusterId)
})

test('join: the DNS server is silent: the lookup can be cancelled', async () => {
  const stop = new AbortController()
  const asking = (await networkWithSrv([])).resolveSrv('db.invalid', stop.signal)
  stop.abort()
  await expect(asking).rejects.toMatchObject({ code: 'ECANCELLED' })
})
