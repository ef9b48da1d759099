import { CassioClient } from '@cassiopeia/client'
import type { CassioError, MembersRequest } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { salvageNode } from '../../../packages/kv/src/node/salvage'
import { type Step, stepsOf } from './advice'
import type { Machines } from './machines'
import type { Report } from './report'

/** The operator leaves a problem alone until its text has not changed for this long. */
const PATIENCE_MS = 45_000
const CALL = { timeoutMs: 20_000 }

/** A text that the operator has read. */
export interface Notice {
  readonly source: 'start' | 'log' | 'status'
  /** The node that it is about. For a problem of the cluster, the node that has reported it. */
  readonly node: number
  readonly message: string
  readonly advice: string
}

export interface Task extends Notice {
  readonly steps: readonly Step[]
}

/**
 * Reads the status of each node, the errors of refused starts, and the log of a node that does not
 * come up. It does what these texts say, one at a time, and never looks into a node.
 */
export class Operator {
  /** Called before the operator agrees to a loss of what these nodes had. */
  onAccept: (nodes: readonly number[], notice: Notice) => void = () => {}
  private firstSeenMs = new Map<string, number>()
  private readonly emptied = new Set<number>()

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly machines: Machines,
    private readonly report: Report,
  ) {}

  async read(): Promise<Notice[]> {
    const { machines, cluster } = this
    const nodes = machines.all.filter((node) => !machines.off.has(node))
    const all = (await Promise.all(nodes.map((node) => this.readNode(node)))).flat()
    const notices = new Map(all.map((notice) => [nameOf(notice), notice]))
    const sinceMs = (name: string) => this.firstSeenMs.get(name) ?? cluster.simulation.nowMs
    this.firstSeenMs = new Map([...notices.keys()].map((name) => [name, sinceMs(name)]))
    return [...notices.values()]
  }

  /** For how long no new text has appeared; 0 if there is none. */
  get stillMs(): number {
    const { firstSeenMs, cluster } = this
    return firstSeenMs.size === 0 ? 0 : cluster.simulation.nowMs - Math.max(...firstSeenMs.values())
  }

  /** Returns the first advice that is due. A refused start comes first, and is due at once. */
  choose(notices: readonly Notice[]): Task | undefined {
    // "Start it again" is the first advice for a machine that is off, and is being followed.
    const isQuiet = this.machines.off.size === 0 && this.stillMs >= PATIENCE_MS
    const from = (source: Notice['source']) => notices.filter((each) => each.source === source)
    return [...from('start'), ...(isQuiet ? [...from('status'), ...from('log')] : [])]
      .map((notice) => {
        const { node, advice, source } = notice
        const address = this.cluster.contactPoints[node]!
        const text = source === 'start' ? advice || notice.message : advice
        return { ...notice, steps: stepsOf(text, address, this.emptied.has(node)) }
      })
      .find(({ steps }) => steps.length > 0)
  }

  async follow(task: Task): Promise<void> {
    this.report.note(`node ${task.node}, ${task.source}: ${task.message} // ${task.advice}`)
    // Steps that restart the node are alternatives, except a later salvage. The first is tried.
    const [first, ...rest] = task.steps
    const further = rest.filter(({ verb }) => ['members', 'repair', 'salvage'].includes(verb))
    for (const step of [first!, ...further]) {
      this.report.followed.push(step.verb)
      await this.take(step, task).catch(({ message, advice }: CassioError) => {
        this.report.note(`${step.verb} fails: ${message} ${advice ?? ''}`)
      })
    }
    this.firstSeenMs.clear()
  }

  /** Runs a command of `cassio`, which connects anew each time. */
  async command<Answer>(
    body: (client: CassioClient) => Promise<Answer>,
    nodes = this.machines.running,
  ): Promise<Answer> {
    const { cluster } = this
    const contactPoints = nodes.map((node) => cluster.contactPoints[node]!)
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts('operator') })
    try {
      await client.connect()
      return await body(client)
    } finally {
      await client.disconnect()
    }
  }

  private async take(step: Step, task: Task): Promise<void> {
    const { cluster, machines } = this
    const { node } = task
    const { disk } = cluster.machine(node)
    switch (step.verb) {
      case 'touch':
        this.onAccept([node], task)
        disk.put(step.path, Buffer.alloc(0))
        return this.restart(node)
      case 'salvage': {
        // The command is a process of its own on the node's machine.
        await machines.stop(node, 'kill')
        const ports = cluster.machine(node).restart()
        await salvageNode(step.directory, { withSetAside: step.withSetAside }, ports)
        return this.restart(node)
      }
      case 'recover': {
        const other = step.isElsewhere ? machines.running.find((each) => each !== node) : node
        if (other === undefined) throw new Error('no other node runs')
        if (step.isElsewhere) await machines.stop(node, 'close')
        await this.restart(other, { recover: step.epoch })
        if (!step.isElsewhere) return
        await cluster.simulation.sleep(PATIENCE_MS)
        return this.take({ verb: 'empty' }, task)
      }
      case 'empty':
        await machines.stop(node, 'close')
        disk.wipe()
        this.emptied.add(node)
        this.report.note(`node ${node} is emptied`)
        return this.restart(node)
      case 'members':
        return this.changeMembers(step.change, task)
      case 'repair':
        await this.command((client) => client.repair({ full: true }))
    }
  }

  private async restart(node: number, options?: { recover: number | true }): Promise<void> {
    await this.machines.stop(node, 'close')
    this.machines.start(node, options)
    await this.cluster.simulation.sleep(5_000)
  }

  /** A refusal that asks for `--accept-loss` is an advice too. */
  private async changeMembers(change: MembersRequest, task: Task): Promise<void> {
    if (change.acceptLoss) this.onAccept(this.machines.all, task)
    try {
      await this.command((client) => client.members({ action: 'change', change }, CALL))
    } catch (error) {
      const { message } = error as CassioError
      if (change.acceptLoss || !message.includes('--accept-loss')) throw error
      this.report.note(message)
      await this.changeMembers({ ...change, acceptLoss: true }, task)
    }
  }

  private async readNode(node: number): Promise<Notice[]> {
    const { cluster, machines } = this
    const refusal = machines.refusalOf(node)
    if (refusal) {
      return [{ source: 'start', node, message: refusal.message, advice: refusal.advice ?? '' }]
    }
    const address = cluster.contactPoints[node]!
    const status = cluster.isRunning(node)
      ? await this.command((client) => client.status(address), [node]).catch(() => undefined)
      : undefined
    if (status === undefined) {
      const lines = machines.logOf(node).filter(({ level }) => /warn|error/.test(level))
      const line = lines.findLast(({ fields }) => fields.advice) ?? lines.at(-1)
      const { advice = '', reason = '' } = line?.fields ?? {}
      const source = machines.removed.has(node) ? 'start' : 'log'
      return [{ source, node, message: `${line?.event}: ${reason}`, advice: `${advice}` }]
    }
    return (status.problems ?? []).map(({ node: about, message, advice }) => {
      const index = cluster.contactPoints.indexOf(about)
      return { source: 'status', node: index < 0 ? node : index, message, advice }
    })
  }
}

/** A problem stays the same while only the durations in its text change. */
function nameOf({ node, message }: Notice): string {
  return `${node}: ${message.replace(/[\d.]+ ?(ms|s|min|h)\b/g, '')}`
}
