import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { Cluster, cassio } from './processes'
import { Cleanup, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

describe('processes: a running node', () => {
  deepTest(
    'it is drained with --rejoin: the same process joins again, and stops in order',
    async () => {
      const cluster = await Cluster.plan(cleanup, {
        nodes: 2,
        rf: 1,
        flags: ['--found-immediately'],
      })
      const [stayer, leaver] = cluster.nodes
      stayer!.start()
      leaver!.start(undefined, ['--rejoin', '--join', stayer!.address])
      await cluster.untilWhole()
      const client = await cluster.client()
      const keys = Array.from({ length: 50 }, (_, index) => `key-${index}`)
      await client.setMany(keys.map((key) => [key, key]))
      const old = client.clusterMap().members.find(({ address }) => address === leaver!.address)!.id
      await client.members({ action: 'change', change: { drain: [old] } })
      await until('it has joined again', () => {
        return leaver!.log.filter(({ event }) => event === 'cluster formed').length === 2
      })
      const { members } = await client.status(stayer!.address)
      expect([members.length, members.some(({ id }) => id === old)]).toEqual([2, false])
      expect(await client.getMany(keys)).toEqual(keys)
      expect((await leaver!.stop()).code).toBe(0)
    },
  )

  deepTest('log-level and profile: a node obeys', async () => {
    const directory = await cleanup.directory()
    const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 })
    const [node] = cluster.nodes
    const run = (...args: string[]) => cassio([...args, '--contact', node!.address], cleanup)

    const changed = await run('log-level', 'debug', '--for', '10m', '--json')
    expect([changed.code, JSON.parse(changed.stdout).nodes]).toMatchObject([
      0,
      [{ address: node!.address, level: 'debug', usual: 'info' }],
    ])

    const file = join(directory, 'node.cpuprofile')
    const taken = await run('profile', node!.address, '--for', '1s', '--output', file, '--json')
    const bytes = readFileSync(file)
    expect(JSON.parse(taken.stdout)).toEqual({ address: node!.address, file, bytes: bytes.length })
    const { nodes, samples } = JSON.parse(bytes.toString())
    expect([nodes[0].callFrame.functionName, samples.length > 0]).toEqual(['(root)', true])
    await until('a request is logged', () => {
      return node!.log.some(({ level, protocol }) => level === 'debug' && protocol === 'native')
    })
  })
})
