import { CassioClient } from '@cassiopeia/client'
import { type SimProcess, Simulation } from '@cassiopeia/env'
import type { ProblemKind } from '@cassiopeia/protocol'
import { machinesIn } from '../../packages/cli/src/output/machines'
import { RebuildWatch } from '../../packages/kv/src/cluster/health/rebuild-watch'
import { heed } from './heed'
import { DATA, SimulatedNode } from './simulated-node'
import { Terminal } from './terminal'

export const KEYS = Array.from({ length: 40 }, (_, i) => `key-${i}`)
const WAIT_MS_MAX = 300_000

export interface Layout {
  /** The number of founding nodes, or the own flags of each. */
  readonly nodes?: number | readonly string[]
  /** Flags of all founding nodes. */
  readonly flags?: string
  readonly secret?: string
  /** The virtual time after which the story counts as stuck. */
  readonly limitMs?: number
  /** Leaves the founding nodes stopped. */
  readonly isNew?: boolean
}

type Story = (operator: Operator) => Promise<unknown>

/** Runs simulated nodes by their command lines, and reads what they and `cassio` print. */
export class Operator {
  readonly simulation = new Simulation({ seed: 'advice', virtualTimers: true })
  readonly terminal = new Terminal(this.simulation, () => this.addresses)
  readonly machines: SimulatedNode[] = []
  /** The keys that the cluster must serve in the end. */
  keys = KEYS
  /** What the operator has read last. */
  shown = ''

  /** Defines a test. It founds a cluster with keys, plays a story, and requires a sound cluster. */
  static test(title: string, layout: Layout, play: Story): void {
    test(`advice: ${title}`, () => Operator.run(layout, play))
  }

  private static async run(layout: Layout, play: Story): Promise<void> {
    const { nodes = 3, flags = '', isNew } = layout
    const operator = new Operator()
    operator.terminal.secret = layout.secret
    const own = typeof nodes === 'number' ? Array<string>(nodes).fill('') : nodes
    const members = own.map((_, index) => addressOf(index)).join()
    for (const each of own) operator.addMachine(`--members ${members} ${flags} ${each}`)
    try {
      await operator.simulation.run(
        async () => {
          if (!isNew) {
            await operator.start(...own.keys())
            await operator.fill()
          }
          await play(operator)
          await operator.expectWell()
        },
        { limitMs: layout.limitMs ?? 3 * WAIT_MS_MAX },
      )
    } finally {
      operator.kill(...operator.machines.keys())
      jest.restoreAllMocks()
    }
  }

  /** The addresses of the running members. */
  get addresses(): string[] {
    return this.machines.flatMap(({ node, address }) => (node?.epoch ? address : []))
  }

  indexOf(address: string): number {
    return this.machines.findLastIndex((machine) => machine.address === address)
  }

  disk(index: number): SimProcess['disk'] {
    return this.machines[index]!.process.disk
  }

  /** See `heed`. */
  heed(sentence: string): string[] {
    return heed(sentence, this.shown)
  }

  /** Types a command, which must succeed. Commands on files run on the given machine. */
  async type(command: string, index = 0): Promise<void> {
    const [program, first] = command.split(' ') as [string, string]
    if (program === 'touch') this.disk(index).put(first, Buffer.alloc(0))
    else if (first === 'salvage') this.shown = await this.machines[index]!.type(command)
    else this.shown = await this.terminal.type(command)
  }

  /** Waits for a problem, and reads it in `cassio status` of the first node that runs. */
  async status(kind: ProblemKind, words = '', from = 0): Promise<void> {
    const first = () => this.machines.slice(from).find(({ node }) => node?.epoch)?.node
    const problems = () => JSON.stringify(first()?.reports.status().problems ?? [])
    await this.until(problems, (text) => text.includes(`"${kind}"`) && text.includes(words))
    this.shown = await this.terminal.type('cassio status', [0, 1], first()!.address)
  }

  /** Reads the status once a rebuild stands still. Its watch gets a faster clock. */
  async untilStalled(): Promise<void> {
    const { check } = RebuildWatch.prototype
    const hurried = jest.spyOn(RebuildWatch.prototype, 'check')
    hurried.mockImplementation(function (this: RebuildWatch, view, state, nowMs) {
      return check.call(this, view, state, 15 * nowMs)
    })
    await this.status('rebuild-stalled')
    hurried.mockRestore()
  }

  /** Waits until a node's start has failed, or its log has these words, and reads that. */
  async log(index: number, words = ''): Promise<void> {
    const machine = this.machines[index]!
    const read = () => {
      const { refusals, process } = machine
      if (words === '')
        return refusals.map(({ message, advice }) => `${message}\n${advice}`).join('\n')
      const lines = process
        .logLines()
        .map(({ event, fields }) => [event, ...Object.values(fields ?? {})])
      return lines.flat().join('\n')
    }
    this.shown = await this.until(read, (text) => text !== '' && text.includes(words))
  }

  kill(...indexes: number[]): void {
    for (const index of indexes) this.machines[index]!.kill()
  }

  /** Kills a node, and changes one bit in each of these files. */
  damage(index: number, ...names: string[]): void {
    this.kill(index)
    const disk = this.disk(index)
    for (const path of names.map((name) => `${DATA}/${name}`)) {
      disk.flipBit(path, 8 * (disk.peek(path).length >> 1))
    }
  }

  /** Kills a node, and leaves it an empty directory. */
  empty(index: number): void {
    this.kill(index)
    this.disk(index).wipe()
  }

  /** Starts nodes as before, and gives them some seconds. */
  async start(...indexes: number[]): Promise<void> {
    for (const index of indexes) await this.machines[index]!.launch(this.terminal.secret)
    await this.simulation.sleep(5_000)
  }

  /** Starts a node with further flags. `--join` takes the place of `--members`. */
  startWith(index: number, flags: string): Promise<void> {
    const machine = this.machines[index]!
    const old = flags.includes('--join') ? /--(members|replicas|home|join) \S+/g : /^/
    machine.flags = `${machine.flags.replace(old, '')} ${flags}`
    return this.start(index)
  }

  /** Waits until a node is a member. */
  async untilJoined(index: number): Promise<void> {
    await this.until(() => this.machines[index]!.node?.epoch, Boolean)
  }

  /** Starts a node without one of its flags. */
  startWithout(index: number, flag: string): Promise<void> {
    const machine = this.machines[index]!
    machine.flags = machine.flags.replace(new RegExp(`${flag} \\S+`, 'g'), '')
    return this.start(index)
  }

  /** The flag with which a node joins the running ones. */
  get joinFlag(): string {
    return `--join ${this.addresses.join()}`
  }

  /** Starts an empty node on a new machine. @returns its address. */
  async startNew(flags = this.joinFlag): Promise<string> {
    const index = this.addMachine(flags)
    await this.start(index)
    return this.machines[index]!.address
  }

  addMachine(flags: string, address = addressOf(this.machines.length)): number {
    const name = `node-${this.machines.length}`
    const process = this.simulation.process(name, { host: address.split(':')[0]! })
    return this.machines.push(new SimulatedNode(process, address, flags)) - 1
  }

  async withClient<Result>(use: (client: CassioClient) => Promise<Result>): Promise<Result> {
    const { ports, secret } = this.terminal
    const client = new CassioClient({
      contactPoints: this.addresses,
      ports,
      secret,
      timeoutMs: 20_000,
    })
    await client.connect()
    return use(client).finally(() => client.disconnect())
  }

  /** Writes the keys to all replicas, and waits until every node has stored that it has them. */
  async fill(): Promise<void> {
    await this.untilReady()
    const options = { consistency: 'ALL' } as const
    await this.withClient((client) => Promise.all(KEYS.map((key) => client.set(key, key, options))))
    await this.simulation.sleep(3_000)
  }

  /** Writes further keys, which fill several SSTables if the memtable is small. */
  async writeTables(): Promise<void> {
    const more = Array.from({ length: 200 }, (_, i) => `${i}`.padEnd(800, 'x'))
    this.keys = [...this.keys, ...more]
    await this.withClient(async (client) => {
      for (const key of more) await client.set(key, key, { consistency: 'ALL' })
    })
  }

  /** Changes a bit in a node's SSTable, and has the node find that. */
  async damageBlock(index: number): Promise<void> {
    await this.machines[index]!.node!.close()
    const disk = this.disk(index)
    const tables = disk.paths().filter((path) => path.endsWith('.table'))
    const [largest] = tables.sort((a, b) => disk.peek(b).length - disk.peek(a).length)
    disk.flipBit(largest!, 800)
    await this.start(index)
    await this.machines[index]!.node!.coordinator.shared.store.verify()
  }

  /** Waits until all running nodes are ready, and report no problem. */
  async untilReady(): Promise<void> {
    const troubles = () =>
      this.machines
        .flatMap(({ lanes }) => lanes)
        .flatMap((node): unknown[] => {
          if (node === undefined) return []
          const unreadiness = node.unreadiness()
          if (unreadiness !== undefined) return [unreadiness]
          const { problems = [], move } = node.reports.status()
          return [...problems, ...(move ? [move] : [])]
        })
    await this.until(troubles, (found) => found.length === 0)
  }

  async until<Value>(look: () => Value, isSo: (value: Value) => boolean): Promise<Value> {
    const endMs = this.simulation.nowMs + WAIT_MS_MAX
    for (; ; await this.simulation.sleep(2_000)) {
      const value = look()
      if (isSo(value)) return value
      if (this.simulation.nowMs < endMs) continue
      const refusals = this.machines.map((machine) => machine.refusals)
      throw new Error(
        `it stays at ${String(JSON.stringify(value)).slice(-700)}; refusals: ${refusals.join('|')}`,
      )
    }
  }

  /** Requires that a new member can take over some data, and that all replicas serve the keys. */
  private async expectWell(): Promise<void> {
    await this.untilReady()
    const { flags, node } = this.machines.findLast(({ node }) => node !== undefined)!
    const place = flags.match(/--(datacenter|files) \S+/g) ?? []
    const address = await this.startNew(`${this.joinFlag} ${place.join(' ')}`)
    // The new member gets a small share, as moves are the greatest cost of these tests.
    const holders = machinesIn(node!.reports.status()).filter(({ role }) => role !== 'joined')
    const weights = holders.map((each) => `${each.address}=64`)
    await this.type(`cassio members --add ${address} --weight ${weights.join(' ')}`)
    await this.withClient(async (client) => {
      expect(await client.getMany(this.keys, { consistency: 'ALL' })).toEqual(this.keys)
      expect(await client.increment('afterwards')).toBe(1)
    })
  }
}

export function addressOf(index: number): string {
  return `${index + 1}.invalid:9000`
}
