import { Resolver } from 'node:dns/promises'
import { nodeDatagrams, nodePorts, Simulation, sleep } from '@cassiopeia/env'
import { OutsideNames } from '../../src/dns/outside-names'
import { serveDns } from '../../src/dns/serve'
import { dnsQuery } from '../world'
import { RecordType, readReply, zoneOf } from './zone'

const DB = { name: 'db', address: 'db.example', port: 5432 }

function simulated(...instances: object[]) {
  const simulation = new Simulation({ seed: 'dns' })
  const { ports } = simulation.process('h1')
  const resolver = { asked: [] as string[], addresses: ['10.0.0.7'], takesMs: 10, isDown: false }
  const lookUp = async (name: string) => {
    resolver.asked.push(name)
    await sleep(ports.timers, resolver.takesMs)
    if (resolver.isDown) throw new Error('EAI_AGAIN')
    return resolver.addresses
  }
  const zone = zoneOf(...instances)
  const { answer } = new OutsideNames({ ...ports, hostNames: { lookUp } }, () => zone)
  const send = (name: string) => answer(dnsQuery(name, RecordType.a), 'udp')!
  const ask = async (name = 'db.service.consul') =>
    readReply(await simulation.run(Promise.resolve(send(name)))).answers.slice(1)
  return { resolver, send, ask, advance: (ms: number) => simulation.run(sleep(ports.timers, ms)) }
}

test('dns: the resolver changes, fails and stalls: answers have the last known addresses', async () => {
  const { resolver, ask, advance } = simulated(DB)
  expect(await ask()).toEqual(['db.example a 0a000007'])
  resolver.addresses = ['10.0.0.8']
  expect([await ask(), await ask('other.example')]).toEqual([['db.example a 0a000007'], []])
  expect(resolver.asked).toEqual(['db.example'])
  for (const change of [{}, { isDown: true }, { isDown: false, takesMs: 60_000, addresses: [] }]) {
    Object.assign(resolver, change)
    await advance(5_001)
    expect(await ask()).toEqual(['db.example a 0a000008'])
  }
})

test('dns: many host names: the answer has the address of the one that it names', async () => {
  const all = Array.from({ length: 50 }, (_, i) => ({ ...DB, address: `db${i}.example` }))
  const { resolver, ask } = simulated(...all)
  expect(await ask()).toEqual([`${resolver.asked.join()} a 0a000007`])
})

test('dns: a flood of queries while the resolver stalls: one look-up, and few wait', () => {
  const { resolver, send } = simulated(DB)
  const replies = Array.from({ length: 1_000 }, () => send('db.service.consul'))
  expect(replies.filter((each) => !Buffer.isBuffer(each))).toHaveLength(256)
  expect(resolver.asked).toHaveLength(1)
})

test("dns: Node's resolver: reads each type of record", async () => {
  const hostNames = { lookUp: async () => ['10.0.0.7', 'fd00::7'] }
  const ports = { ...nodePorts(), datagrams: nodeDatagrams(), hostNames }
  const { answer } = new OutsideNames(ports, () => zoneOf(DB))
  const server = await serveDns(ports, { host: '127.0.0.1', port: 0 }, answer)
  const resolver = new Resolver()
  resolver.setServers([`127.0.0.1:${server.address.port}`])
  try {
    const name = 'db.service.consul'
    expect(await resolver.resolve4(name)).toEqual(['10.0.0.7'])
    expect(await resolver.resolve6(name)).toEqual(['fd00::7'])
    expect(await resolver.resolveCname(name)).toEqual(['db.example'])
    expect(await resolver.resolveSrv(name)).toMatchObject([{ name: 'db.example', port: 5432 }])
    expect(await resolver.resolveNs('consul')).toEqual(['ns.consul'])
    expect(await resolver.resolveSoa('consul')).toMatchObject({ nsname: 'ns.consul', minttl: 0 })
    await expect(resolver.resolve4(`x${name}`)).rejects.toMatchObject({ code: 'ENOTFOUND' })
    await expect(resolver.resolve4('consul')).rejects.toMatchObject({ code: 'ENODATA' })
  } finally {
    await server.close()
  }
})
