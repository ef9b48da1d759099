import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { unpackReleased } from '../formats/released'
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

  deepTest('log-level and profile: a node obeys, and an earlier one is named', async () => {
    const directory = await cleanup.directory()
    const cluster = await Cluster.plan(cleanup, { nodes: 2, rf: 1 })
    const [node, earlier] = cluster.nodes
    node!.flagsOfBuild = ['--found-immediately']
    earlier!.program = (await unpackReleased(directory, 'f8d857f6')).program
    await cluster.startAll()
    const run = (...args: string[]) => cassio([...args, '--contact', node!.address], cleanup)

    const changed = await run('log-level', 'debug', '--for', '10m', '--json')
    expect([changed.code, JSON.parse(changed.stdout).nodes]).toMatchObject([
      1,
      [
        { address: node!.address, level: 'debug', usual: 'info' },
        { address: earlier!.address, error: { message: expect.stringMatching('older version') } },
      ].sort((a, b) => (a.address < b.address ? -1 : 1)),
    ])

    const [file, none] = [join(directory, 'node.cpuprofile'), join(directory, 'none')]
    const [taken, refused] = await Promise.all([
      run('profile', node!.address, '--for', '1s', '--output', file, '--json'),
      run('profile', earlier!.address, '--output', none),
    ])
    const bytes = readFileSync(file)
    expect(JSON.parse(taken.stdout)).toEqual({ address: node!.address, file, bytes: bytes.length })
    const { nodes, samples } = JSON.parse(bytes.toString())
    expect([nodes[0].callFrame.functionName, samples.length > 0]).toEqual(['(root)', true])
    expect([refused.stderr, existsSync(none)]).toEqual([expect.stringMatching('upgrade it'), false])
    await until('a request is logged', () => {
      return node!.log.some(({ level, protocol }) => level === 'debug' && protocol === 'native')
    })
  })
})
