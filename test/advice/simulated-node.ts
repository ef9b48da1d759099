import * as env from '@cassiopeia/env'
import { type CassioError, parseAddress } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE, type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import * as nodeCommand from '../../packages/cli/src/commands/node'
import { nodeFlags, parseNodeFlags } from '../../packages/cli/src/commands/node-flags'
import { Machine } from '../../packages/cli/src/lanes/machine'
import { run } from '../../packages/cli/test/access/command-world'

/** `Machine` also looks at the real file system, which must not have this path. */
export const DATA = '/simulated-data'

/** Does in a simulation what the process of `cassio node` does, also as a supervisor of lanes. */
export class SimulatedNode {
  /** The running lanes. A plain node counts as lane 0. */
  lanes: (Node | undefined)[] = []
  /** Why the node or a lane has not started, or has stopped by itself. */
  refusals: CassioError[] = []

  /** @param flags The arguments of `cassio node`, besides the address and the directory. */
  constructor(
    readonly process: env.SimProcess,
    public address: string,
    public flags: string,
  ) {}

  get node(): Node | undefined {
    return this.lanes[0]
  }

  kill(): void {
    this.process.kill()
    this.lanes = []
  }

  /** Begins a start, which may wait for other nodes. Without `--cores` it is like `startNode`. */
  async launch(secret: string | undefined): Promise<void> {
    const line = `node --listen ${this.address} --data ${DATA} --partition-bits 10 ${this.flags}`
    const runNode = jest.spyOn(nodeCommand, 'runNode').mockResolvedValue(0)
    expect((await run(line.trim().split(/ +/))).err).toBe('')
    const [flags] = runNode.mock.lastCall!
    const given = parseNodeFlags(nodeFlags(NODE_OPTION_TABLE), flags)
    this.kill()
    this.refusals = []
    this.run({ ...given, secret, ports: this.process.restart() }, flags.cores).catch((error) => {
      this.refusals.push(error)
    })
  }

  /** Types a command that uses this machine's disk. @returns what the command has printed. */
  async type(command: string, exitCode = 0): Promise<string> {
    const ports = this.process.alive ? this.process.ports : this.process.restart()
    jest.spyOn(env, 'nodePorts').mockReturnValueOnce(ports)
    const { code, out, err } = await run(command.split(' ').slice(1))
    expect([code, out + err]).toEqual([exitCode, expect.anything()])
    return out + err
  }

  private async run(options: NodeOptions, cores: string | undefined): Promise<unknown> {
    const ports = options.ports!
    const machine = cores === undefined ? undefined : await Machine.open(cores, options)
    if (machine === undefined) return this.serve(0, options)
    const serveLane = (lane: number, own: NodeOptions) =>
      this.serve(lane, own).catch((error) => {
        this.refusals.push(machine.withLaneAdvice(error, lane) as CassioError)
      })
    const serveOthers = (lanes: number[]) =>
      lanes.map((lane) => serveLane(lane, { ...machine.otherOptions(lane, {}), ports }))
    const first = serveLane(0, { ...machine.firstOptions(), ports: this.withMachinePort(ports) })
    await Promise.all([first, ...serveOthers(machine.plan.start.slice(1))])
    if (this.node === undefined) return
    await this.node.formed
    await new Promise<void>((resolve) => ports.timers.after(1_000, resolve))
    await machine.refresh((lane) => this.lanes[lane] !== undefined)
    return Promise.all(serveOthers(machine.plan.join))
  }

  private async serve(lane: number, options: NodeOptions): Promise<void> {
    const { lanes } = this
    let hasFailed = false
    const onFatal = async (error: CassioError) => {
      const node = lanes[lane]
      hasFailed = true
      lanes[lane] = undefined
      await node?.close()
      if (!node?.willRepair && !node?.willRejoin) this.refusals.push(error)
      else await this.serve(lane, options).catch(onFatal)
    }
    const node = await startNode({ ...options, onFatal })
    if (!hasFailed) lanes[lane] = node
  }

  /** Passes all connections to the machine's port to one lane. */
  private withMachinePort(ports: env.Ports): env.Ports {
    const { network } = ports
    const listen: typeof network.listen = async (address, accept) => {
      const own = await network.listen(address, accept)
      const passed = await network.listen(parseAddress(this.address), (connection) =>
        accept(Object.assign(connection, { isPassed: true })),
      )
      return { address: own.address, close: () => passed.close().then(() => own.close()) }
    }
    return { ...ports, network: Object.assign(Object.create(network), { listen }) }
  }
}
