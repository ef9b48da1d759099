import { once } from 'node:events'
import {
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { parseAddress } from '@cassiopeia/protocol'
import { deepTest } from '../tiers'
import { isAlive, Machines, startMachines, until } from './machines'

const onLinux = process.platform === 'linux' ? describe : describe.skip
const secret = 'the secret of the machines in this test'
let cluster: InstanceType<typeof Machines>
type Machine = (typeof cluster.machines)[number]

/** Sends a Redis command on a new connection. */
async function redis({ address }: Machine, command: string, from = '127.0.0.1'): Promise<string> {
  const socket = connect({ ...parseAddress(address), localAddress: from })
  socket.end(`AUTH "${secret}"\r\n${command}\r\n`)
  return (await socket.toArray()).join('').replace('+OK\r\n', '')
}

async function loseFirstLane(machine: Machine): Promise<void> {
  await machine.stop()
  for (const name of readdirSync(machine.directory)) {
    if (name !== 'lanes') rmSync(join(machine.directory, name), { recursive: true })
  }
}

onLinux('supervisor: one machine', () => {
  let machine: Machine
  beforeAll(async () => {
    cluster = await startMachines({ count: 1, secret })
    machine = cluster.machines[0]!
    await redis(machine, 'SET kept yes')
  })
  afterAll(() => cluster?.stop())

  test('one address keeps its lane, and a lane sees that address', async () => {
    const sha = (await redis(machine, 'SCRIPT LOAD "return 7"')).split('\r\n')[1]
    for (let i = 0; i < 4; i += 1) expect(await redis(machine, `EVALSHA ${sha} 0`)).toBe(':7\r\n')
    expect(await redis(machine, 'CLIENT INFO', '127.0.0.9')).toContain('addr=127.0.0.9:')
  })

  test.each([0, 1])('lane %d is stopped: all new connections are answered', async (lane) => {
    const pid = machine.lanePids()[lane]!
    process.kill(pid, 'SIGSTOP')
    const pings = Array.from({ length: 20 }, (_, i) => redis(machine, 'PING', `127.0.1.${i + 1}`))
    expect(new Set(await Promise.all(pings))).toEqual(new Set(['+PONG\r\n']))
    process.kill(pid, 'SIGCONT')
  })

  test('a killed lane starts again', async () => {
    const [first, second] = machine.lanePids()
    process.kill(second!, 'SIGKILL')
    const starts = () => machine.log.filter(({ lane, event }) => lane && event === 'listening')
    await until('the lane listens again', () => starts().length === 2)
    expect(machine.lanePids()[0]).toBe(first)
  })

  deepTest('a lane hangs: the status names it, and it alone starts again', async () => {
    await cluster.untilShared()
    const [first, second] = machine.lanePids()
    const client = await cluster.client()
    const { address } = client.clusterMap().members.find(({ lane }) => lane === 0)!
    process.kill(second!, 'SIGSTOP')
    await until('the status names the lane', async () =>
      (await client.status(address)).problems!.some(({ message }) => /^lane 1 /.test(message)),
    )
    await until('the lane is killed', () => !isAlive(second!))
    await cluster.untilShared()
    expect(machine.lanePids()[0]).toBe(first)
    await client.disconnect()
  })

  deepTest('the whole machine is suspended: no lane is killed', async () => {
    const pids = machine.lanePids()
    process.kill(-machine.pid, 'SIGSTOP')
    const endMs = performance.now() + 35_000
    await until('a hung lane would be killed', () => performance.now() > endMs)
    process.kill(-machine.pid, 'SIGCONT')
    await cluster.untilShared()
    expect(machine.lanePids()).toEqual(pids)
  })

  test('kill -9: stopped and starting lanes end too, and the next start serves TLS', async () => {
    const children = machine.childPids()
    process.kill(machine.lanePids()[0]!, 'SIGSTOP')
    await machine.stop('SIGKILL')
    machine.start()
    await until('a lane starts', () => machine.childPids().length > 0)
    children.push(...machine.childPids())
    await machine.stop('SIGKILL')
    machine.start({ flags: ['--tls', 'required', '--log-file', join(cluster.directory, 'log')] })
    await machine.untilFormed()
    await until('all have ended', () => !children.some(isAlive))
    const client = await cluster.client({ tls: true })
    expect(String(await until('a read', () => client.get('kept')))).toBe('yes')
    await client.disconnect()
  })

  test('signals to the group: SIGHUP reopens the log, and Ctrl-C stops in order', async () => {
    const path = join(cluster.directory, 'log')
    const pids = machine.lanePids()
    renameSync(path, `${path}.old`)
    process.kill(-machine.pid, 'SIGHUP')
    await until('the log is back', () => existsSync(path))
    process.kill(-machine.pid, 'SIGINT')
    expect(await machine.exited).toBe(0)
    expect(readFileSync(path, 'utf8').match(/"stopped","lane":\d/g)).toHaveLength(2)
    expect(pids.filter(isAlive)).toEqual([])
  })

  deepTest("the machine's port is taken: exit code 3", async () => {
    const server = createServer().listen(parseAddress(machine.address))
    await once(server, 'listening')
    machine.start({ flags: [] })
    expect(await machine.exited.finally(() => server.close())).toBe(3)
    expect(machine.stderr).toContain('CASSIO_ADDRESS_IN_USE')
  })

  test('a lane has a wrong setting: exit code 2', async () => {
    machine.start({ flags: ['--partition-bits', '11'] })
    expect(await machine.exited).toBe(2)
    expect(machine.log.at(-1)).toMatchObject({ code: 'CASSIO_FOUNDING_MISMATCH' })
  })
})

onLinux('supervisor: members', () => {
  afterEach(() => cluster.stop())
  const change = (...args: string[]) => cluster.cassio('members', ...args, '--yes')

  deepTest('a single machine goes down to one core, and up again', async () => {
    cluster = await startMachines({ count: 1 })
    const machine = cluster.machines[0]!
    for (const cores of [1, 2, 1]) {
      await machine.restart({ cores })
      await cluster.untilAlive()
      await until('the map has the new number of cores', () =>
        machine.log.some(({ lane, event }) => lane === 0 && /has the new settings/.test(event)),
      )
      await change('--add', machine.address)
      await cluster.untilShared()
      const lanes = () => existsSync(join(machine.directory, 'lanes'))
      await until('only members have directories', () => lanes() === cores > 1)
    }
  })

  test('a machine is added as soon as it is ready: the change waits for its lanes', async () => {
    cluster = await startMachines({ count: 1, cores: 1 })
    const client = await cluster.client()
    const { address } = await cluster.join({ cores: 2 })
    await client.members({ action: 'change', change: { add: [address] } })
    await cluster.untilShared()
    expect((await client.status()).members).toHaveLength(3)
  })

  deepTest('too little memory for the lanes that are members: the advice works', async () => {
    cluster = await startMachines({ count: 1 })
    const machine = cluster.machines[0]!
    const flags = ['--total-memory-bytes', '600MiB']
    await (await cluster.client()).set('kept', 'yes')
    await machine.stop()
    machine.start({ cores: 1, flags })
    expect(await machine.exited).toBe(2)
    const advice = /Lanes 0, 1 .* --cores 1 and without --total-memory-bytes.* --add (\S+)\. /
    const [, address] = advice.exec(machine.log.at(-1)!.advice)!
    await machine.restart({ flags: [] })
    await change('--add', address!)
    await until('the directory is gone', () => !existsSync(join(machine.directory, 'lanes/1')))
    await machine.restart({ flags })
    expect(String(await (await cluster.client()).get('kept'))).toBe('yes')
  })

  deepTest("the lanes' program is gone: the node ends with exit code 3", async () => {
    cluster = new Machines({ count: 1 })
    const [machine, program] = [cluster.machines[0]!, join(cluster.directory, 'cassio.js')]
    symlinkSync(join(__dirname, '../../packages/cli/bin/cassio.js'), program)
    machine.start({ command: [process.execPath, program] })
    await cluster.untilShared()
    rmSync(program)
    process.kill(machine.lanePids()[1]!, 'SIGKILL')
    expect(await machine.exited).toBe(3)
  })

  deepTest('a drained machine joins again with --rejoin, and ends without', async () => {
    cluster = await startMachines({ count: 1, cores: 1 })
    const machine = await cluster.join({ cores: 2, flags: ['--rejoin'] })
    await cluster.untilAlive()
    await change('--add', machine.address)
    await change('--drain', machine.address)
    await cluster.untilAlive()
    await change('--add', machine.address)
    await machine.restart({ flags: [] })
    await cluster.untilShared()
    await change('--drain', machine.address)
    expect(await machine.exited).toBe(0)
    expect(machine.stdout).toContain('"left"')
  })

  deepTest('lane 0 is damaged, and then lost: the other lane keeps its directory', async () => {
    cluster = await startMachines()
    const machine = cluster.machines[2]!
    const client = await cluster.client()
    const { members } = client.clusterMap()
    const [first, second] = [0, 1].map((index) => {
      const { host } = parseAddress(machine.address)
      return members.find(({ address, lane }) => address.startsWith(host) && lane === index)!.id
    })
    await machine.stop()
    writeFileSync(join(machine.directory, 'cluster-map'), 'damaged')
    await machine.restart()
    await cluster.untilShared()
    await loseFirstLane(machine)
    await machine.restart()
    const idOf = (index: number) =>
      machine.log.find(({ lane, event }) => lane === index && event === 'listening')!.node
    await until('lane 0 is replaced', () => change('--replace', `${first}=${idOf(0)}`))
    await cluster.untilShared()
    expect(idOf(1)).toBe(second)
  })

  deepTest('the only voter has lost its files: another lane recovers', async () => {
    cluster = await startMachines({ count: 1 })
    const machine = cluster.machines[0]!
    await loseFirstLane(machine)
    await machine.restart({ flags: ['--recover'] })
    await machine.restart({ flags: ['--recover', /--recover (\d+)/.exec(machine.stderr)![1]!] })
    await cluster.untilAlive()
  })
})
