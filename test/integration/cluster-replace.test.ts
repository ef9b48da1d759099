import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { isRunning, pidsIn, placeForCluster } from './local-clusters'
import { cassio, type Finished, PARTITION_BITS, startCassio } from './processes'
import { Cleanup, COMMAND_DEADLINES, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const environment = { ...COMMAND_DEADLINES, CASSIO_PARTITION_BITS: String(PARTITION_BITS) }
const addressOf = (port: number): string => `127.0.0.1:${port}`
const KEYS = Array.from({ length: 30 }, (_, n) => `key-${n}`)
const VALUES = KEYS.map((key) => `"${key}"\n`).join('')

/** Starts a local cluster that has `KEYS`. */
async function startCluster(more: readonly string[], variables: Record<string, string> = {}) {
  const { data, base, flags } = await placeForCluster(cleanup)
  const run = (...args: string[]): Promise<Finished> => {
    const contact = [0, 1, 2].map((n) => addressOf(base + n)).join()
    const secret = more.includes('--tls') ? ['--secret-file', join(data, 'secret')] : []
    const target = args[0] === 'cluster' ? ['--data', data] : ['--contact', contact, ...secret]
    return cassio([...args, ...target], cleanup, { environment })
  }
  const start = ['cluster', 'start', '--detach', ...flags, ...more]
  const started = await cassio(start, cleanup, { environment: { ...environment, ...variables } })
  expect(started).toMatchObject({ code: 0 })
  const words = KEYS.flatMap((key) => [key, key])
  expect(await run('mset', ...words, '--consistency', 'ALL')).toMatchObject({ code: 0 })
  /** The members by address. It fails unless all nodes run and no data moves. */
  const members = async (): Promise<Record<string, object>> => {
    const { code, stdout } = await run('cluster', 'status', '--json')
    const { nodes, status } = JSON.parse(stdout)
    expect([code, status.move, nodes.length]).toEqual([0, null, status.members.length])
    return Object.fromEntries(
      status.members.map(
        ({ address, datacenter, rack, role, partitions }: Record<string, string>) => {
          return [address, { datacenter, rack, role, partitions }]
        },
      ),
    )
  }
  const signal = async (at: number, name: NodeJS.Signals): Promise<number> => {
    const pid = (await pidsIn(data))[at]!
    process.kill(pid, name)
    if (name === 'SIGKILL') await until('the node has ended', () => !isRunning(pid))
    return pid
  }
  const values = async (): Promise<string> => {
    return (await run('mget', ...KEYS, '--consistency', 'ALL')).stdout
  }
  return { data, base, run, members, signal, values }
}

describe('processes: cluster replace', () => {
  test('a running node, with TLS: the new one has its datacenter, rack and share', async () => {
    const flags = ['--datacenters', 'east=1,west=2', '--rf', '1', '--tls']
    const { data, base, run, members, values } = await startCluster(flags, { CASSIO_RACK: 'r7' })
    const [old, by] = [addressOf(base + 1), addressOf(base + 3)]
    const { [old]: place, ...others } = await members()
    expect(place).toMatchObject({ datacenter: 'west', rack: 'r7' })

    const unknown = await run('cluster', 'replace', '1')
    expect([unknown.code, unknown.stderr]).toEqual([2, expect.stringContaining('Its nodes are')])
    const replaced = await run('cluster', 'replace', String(base + 1), '--json')
    expect(replaced).toMatchObject({ code: 0, stderr: expect.stringContaining('has replaced') })
    expect(JSON.parse(replaced.stdout)).toEqual({
      directory: data,
      addresses: [addressOf(base), addressOf(base + 2), by],
      added: [by],
      removed: [old],
      epoch: expect.any(Number),
    })
    expect(await members()).toEqual({ ...others, [by]: place })
    expect(await readdir(data)).not.toContain(String(base + 1))
    expect(await values()).toBe(VALUES)
  })

  test('a dead node with the only replica: refused without a trace, until --accept-loss', async () => {
    const { data, base, run, members, signal } = await startCluster(['--rf', '1'])
    const { [addressOf(base)]: place, ...others } = await members()
    await signal(0, 'SIGKILL')
    const files = await readdir(data)

    const refused = await run('cluster', 'replace', String(base))
    expect(refused).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/was removed again.*\n.*CASSIO_REFUSED.*--accept-loss/),
    })
    expect(await readdir(data)).toEqual(files)
    expect(await run('cluster', 'replace', String(base), '--accept-loss')).toMatchObject({
      code: 0,
    })
    expect(await members()).toEqual({ ...others, [addressOf(base + 3)]: place })
    expect(await readdir(data)).toContain(String(base))
  })

  deepTest('a lost directory: start names the command, and Ctrl-C does no harm', async () => {
    const { data, base, run, members, values } = await startCluster([])
    await run('cluster', 'stop')
    await rm(join(data, String(base)), { recursive: true })
    const { stderr } = await run('cluster', 'start', '--detach')
    const command = /if not: cassio (.*)/.exec(stderr)![1]!.split(' ')

    const child = startCassio(command, cleanup, { environment })
    await until('the move has begun', () => child.stderr.includes('moving the partitions'))
    child.signal('SIGINT')
    expect(await child.exited).toMatchObject({
      code: 130,
      stderr: expect.stringContaining('the move continues'),
    })
    expect(await run('members', '--wait')).toMatchObject({ code: 0 })
    expect(Object.keys(await members()).sort()).toEqual([1, 2, 3].map((n) => addressOf(base + n)))
    expect(await values()).toBe(VALUES)
  })

  deepTest('Ctrl-C while the new node starts: the members are as before', async () => {
    const { data, base, members } = await startCluster([])
    const before = await members()
    const command = ['cluster', 'replace', String(base), '--data', data]
    const child = startCassio(command, cleanup, { environment })
    await until('the new node is listed', async () => (await pidsIn(data)).length === 4)
    child.signal('SIGINT')
    expect(await child.exited).toMatchObject({ code: 130 })
    expect(await members()).toEqual(before)
  })

  deepTest('a node that hangs: it is replaced and ended', async () => {
    const { base, run, signal, values } = await startCluster([])
    const pid = await signal(2, 'SIGSTOP')
    await until('it is suspected', async () => {
      return (await run('status', '--json')).stdout.includes('"suspected"')
    })
    expect(await run('cluster', 'replace', String(base + 2))).toMatchObject({ code: 0 })
    expect(isRunning(pid)).toBe(false)
    expect(await values()).toBe(VALUES)
  })

  deepTest(
    'most voters are down: no node is started, and the error says what to type',
    async () => {
      const { data, base, run, signal } = await startCluster([])
      for (const at of [0, 1]) await signal(at, 'SIGKILL')
      expect(await run('cluster', 'replace', String(base))).toMatchObject({
        code: 2,
        stderr: expect.stringMatching(/2 of 3 voters are down.*\n.*cassio cluster start --detach/),
      })
      expect(await readdir(data)).not.toContain(String(base + 3))
    },
  )
})
