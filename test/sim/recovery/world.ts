import { CassioClient } from '@cassiopeia/client'
import { onBrokenInvariant } from '@cassiopeia/protocol'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { type Internal, insideOf } from '../../inside'
import { type Copy, copyOf } from '../damage/damages'
import { Clients } from './clients'
import { applyHarm } from './harm'
import { Machines } from './machines'
import { type Notice, Operator, type Task } from './operator'
import type { Incident, Plan } from './plan'
import { Report } from './report'

const LOOK_MS = 5_000
/** The cluster must be healthy this long after the last damage. */
const HEALTHY_MS_MAX = 2_400_000
/** Problems may stay the same for this long, if their texts have no step to follow. */
const STILL_MS_MAX = 600_000
/** A cluster may be unhealthy for this long without a problem in its status. */
const SILENT_MS_MAX = 120_000
/** After an advice, what was served before must be served again within this time. */
const DIP_MS_MAX = 90_000
/** A second damage may need the same advice again, and so may a repair that had to wait. */
const REPEATS_MAX = 2
/** Longer than a mark takes to rise and to reach the peers, so that an old copy can be told. */
const AGE_MS = 25_000
const CALL = { timeoutMs: 20_000 }

/** Runs a plan. The report says which rule was broken, if any. */
export async function runRecovery(plan: Plan): Promise<Report> {
  const { seed, nodes, antiEntropy, factors } = plan
  const replicationFactor = factors[0]!
  const node = { partitionBits: 10, memtableBytes: 65_536, antiEntropy, replicationFactor }
  const cluster = await startCluster({ simulated: true, seed, nodes, node })
  const world = new World(plan, cluster)
  const stop = onBrokenInvariant(({ message }) => world.report.fail('invariant', message))
  try {
    await cluster.run(() => world.play(), 4 * HEALTHY_MS_MAX)
  } finally {
    stop()
    for (const index of cluster.contactPoints.keys()) cluster.kill(index)
  }
  return world.report
}

/** The damage comes by the plan, while the operator works. Then the cluster must prove healthy. */
class World {
  readonly report: Report
  private readonly machines: Machines
  private readonly operator: Operator
  private readonly client: CassioClient
  private readonly clients: Clients
  private readonly keyspaces: (readonly [string, number])[]
  private snapshots: Copy[] = []
  private readonly restored: number[] = []
  private withBadBlocks: number[] = []
  private isOver = false
  /** Whether the plan or the operator is changing machines. They take turns. */
  private turn: Promise<unknown> = Promise.resolve()
  /** Rises whenever the plan stops a node, which excuses an advice for what is not served. */
  private disturbances = 0
  private readonly repeats = new Map<string, number>()
  private notices: readonly Notice[] = []
  private noticedMs = 0
  private newcomer: Promise<number> | undefined

  constructor(
    private readonly plan: Plan,
    private readonly cluster: SimulatedCluster,
  ) {
    this.report = new Report(cluster.simulation)
    this.machines = new Machines(cluster)
    this.operator = new Operator(cluster, this.machines, this.report)
    const { contactPoints } = cluster
    this.client = new CassioClient({ contactPoints, ports: cluster.clientPorts(), timeoutMs: 800 })
    this.keyspaces = plan.factors.map((factor, i) => [i === 0 ? 'default' : `more${i}`, factor])
    this.clients = new Clients(cluster, this.client, this.keyspaces, this.report)
    this.operator.onAccept = (nodes, { message }) =>
      this.clients.accept(nodes, message.includes('only copy') ? 'only copies' : 'all')
  }

  async play(): Promise<void> {
    const supervised = this.repeat(1_000, async () => this.machines.tick())
    await this.prepare()
    const operated = this.repeat(LOOK_MS, () => this.operate())
    for (const [index, incident] of this.plan.incidents.entries()) {
      if (index > 0 && incident.after === 'rest') await this.expectHealth()
      else if (index > 0) await this.sleep(incident.after as number)
      if (!this.report.broken) await this.strike(incident, index === 0)
    }
    await this.expectHealth()
    await this.eventually('a change of members', () => this.grow())
    await this.clients.stop()
    await this.expectHealth()
    this.isOver = true
    await Promise.all([supervised, operated, this.client.disconnect()])
  }

  private async prepare(): Promise<void> {
    const { client, clients, cluster, plan } = this
    await client.connect()
    for (const [name, replicationFactor] of this.keyspaces.slice(1)) {
      await client.keyspaces.create(name, { replicationFactor, ...CALL })
    }
    for (let round = 0; round < 4; round += 1) await clients.writeAll()
    await this.sleep(3_000)
    if (plan.voters?.meets === 'snapshots') await this.changeVoters()
    this.snapshots = this.machines.all.map((node) => copyOf(cluster.machine(node).disk))
    await this.sleep(3_000)
    for (const node of this.machines.off) this.machines.start(node)
    // The snapshots lack a change of the cluster map, too.
    for (const verb of ['create', 'drop', 'purge'] as const) await client.keyspaces[verb]('x', CALL)
    await clients.writeAll(true)
    clients.begin()
    await this.sleep(AGE_MS)
  }

  /** Returns while Raft's voters differ from those of the cluster map, or shortly after. */
  private async changeVoters(): Promise<void> {
    const { cluster, machines } = this
    const { by, delayMs } = this.plan.voters!
    const votersAt = (node: number): string[] =>
      (insideOf(cluster.node(node)) as Internal).membership.changes.authority.voters
    const leads = (node: number) => cluster.node(node).leadsVoters
    while (!machines.running.some(leads)) await this.sleep(100)
    const leader = machines.running.find(leads)!
    const before = votersAt(leader)
    if (by === 'silence') {
      const isVoter = (node: number) => before.includes(cluster.node(node).nodeId)
      await machines.stop(machines.running.findLast((at) => at !== leader && isVoter(at))!, 'kill')
    } else {
      const joined = cluster.startNewcomer()
      if (by === 'add') void joined.then((node) => this.add(node)).catch(() => {})
    }
    const isChanged = (node: number) => votersAt(node).some((id) => !before.includes(id))
    const { authority } = (insideOf(cluster.node(leader)) as Internal).membership.changes
    while (!isChanged(leader) || authority.isChangingVoters) await this.sleep(20)
    await this.sleep(delayMs)
    this.report.note(`the voters change by ${by}`)
  }

  private async strike({ victims, stop, absent }: Incident, isFirst: boolean): Promise<void> {
    const { machines, clients, cluster, report } = this
    const meetsVoters = isFirst && this.plan.voters?.meets === 'incident'
    const hasAbsence = absent !== undefined && !meetsVoters
    if (hasAbsence) {
      await this.disturb(() => machines.stop(absent[0], 'kill'))
      report.note(`node ${absent[0]} is off`)
    }
    await this.disturb(async () => {
      clients.isPaused = true
      await this.sleep(3_000)
      await clients.writeAll()
      // Damage to the writes of the last second looks like a crash: docs/concepts/guarantees.md.
      await this.sleep(3_000)
      if (meetsVoters) await this.changeVoters()
      await Promise.all(victims.map(([node]) => machines.stop(node, stop)))
      for (const [node, harm] of victims) {
        const { text, hitsData } = applyHarm(
          cluster.machine(node).disk,
          harm,
          this.snapshots[node]!,
        )
        report.note(`node ${node}: ${stop}, ${text}`)
        if (hitsData) clients.harmed.add(node)
        if (text.includes('/tables/')) this.withBadBlocks.push(node)
        if (harm.kind === 'snapshot') this.restored.push(node)
      }
      clients.rollBack(this.restored)
      for (const node of machines.off) if (!hasAbsence || node !== absent[0]) machines.start(node)
      clients.isPaused = false
    })
    if (!hasAbsence) return
    const areBack = () => victims.every(([node]) => cluster.isRunning(node))
    for (let seconds = 0; seconds < 20 && !areBack(); seconds += 1) await this.sleep(1_000)
    await this.disturb(async () => {
      await machines.stop(absent[1], 'kill')
      machines.start(absent[0])
      report.note(`node ${absent[0]} is back, and node ${absent[1]} is off`)
      await this.sleep(4_000)
      await clients.unserved('QUORUM')
      machines.start(absent[1])
    })
  }

  private disturb(change: () => Promise<void>): Promise<void> {
    return this.inTurn(async () => {
      this.disturbances += 1
      this.repeats.clear()
      this.clients.hurry()
      await change()
    })
  }

  private inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.turn.then(work)
    this.turn = done
    return done
  }

  private async operate(): Promise<void> {
    let check: (() => Promise<void>) | undefined
    await this.inTurn(async () => {
      this.notices = await this.operator.read()
      if (this.notices.length > 0) this.noticedMs = this.nowMs
      const task = this.operator.choose(this.notices)
      if (task !== undefined) check = await this.follow(task)
    })
    await check?.()
  }

  /** @returns the check that the cluster serves what it served before. */
  private async follow(task: Task): Promise<() => Promise<void>> {
    const { clients, report, disturbances } = this
    const name = `${task.steps[0]!.verb} for node ${task.node}`
    const count = (this.repeats.get(name) ?? 0) + 1
    this.repeats.set(name, count)
    if (count > REPEATS_MAX) report.fail('circle', `${name}, ${count} times: ${describe([task])}`)
    // A node serves a key of a damaged block from memory, until its next flush.
    const fading = clients.keysOf(this.withBadBlocks.filter((node) => node !== task.node))
    const before = [...fading, ...(await clients.unserved('QUORUM'))]
    clients.hurry()
    await this.operator.follow(task)
    return async () => {
      const endMs = this.nowMs + DIP_MS_MAX
      for (let lost = ['']; lost.length > 0 && disturbances === this.disturbances; ) {
        if (this.nowMs > endMs) return report.fail('serves-less', `after ${name}: ${lost}`)
        await this.sleep(2_000)
        lost = (await clients.unserved('QUORUM')).filter((key) => !before.includes(key))
      }
    }
  }

  /** The full repair stands for the weekly one, which finds the damage that no read has met. */
  private async expectHealth(): Promise<void> {
    const { cluster, machines, clients, operator } = this
    await this.sleep(2 * LOOK_MS)
    await this.eventually('health', async () => {
      for (const node of machines.all) {
        const reason = cluster.node(node).unreadiness()
        if (reason !== undefined) throw new Error(`node ${node} is not ready: ${reason}`)
        if (cluster.node(node).context.view!.map.rows.size > 0) throw new Error('data moves')
      }
      const followed = this.report.followed.length
      const { failures } = await operator.command((client) => client.repair({ full: true }))
      if (failures.length > 0) throw new Error(`repair fails: ${JSON.stringify(failures[0])}`)
      if (followed === this.report.followed.length) clients.onRepaired()
      const unserved = await clients.unserved('ALL')
      if (unserved.length > 0) throw new Error(`not served at ALL: ${unserved}`)
    })
    clients.harmed.clear()
    this.withBadBlocks = []
  }

  private async grow(): Promise<void> {
    this.newcomer ??= this.cluster.startNewcomer()
    const node = await Promise.race([this.newcomer, this.sleep(CALL.timeoutMs)])
    if (node === undefined) throw new Error('a new node cannot join')
    await this.add(node)
  }

  private async add(node: number): Promise<void> {
    const change = { add: [this.cluster.contactPoints[node]!] }
    await this.operator.command((client) => client.members({ action: 'change', change }, CALL))
  }

  /** Tries `attempt` whenever the operator sees no problem, until it succeeds. */
  private async eventually(what: string, attempt: () => Promise<void>): Promise<void> {
    const { report } = this
    const beganMs = this.nowMs
    let failure = ''
    while (!report.broken) {
      if (this.notices.length === 0) {
        failure = await attempt().then(
          () => '',
          ({ message }: Error) => message,
        )
        if (failure === '') return report.note(`${what} is reached`)
      }
      if (this.nowMs > Math.max(beganMs, this.noticedMs) + SILENT_MS_MAX) {
        report.fail('silent', `the status has no problem, but ${failure}`)
      } else if (this.nowMs > beganMs + HEALTHY_MS_MAX || this.operator.stillMs > STILL_MS_MAX) {
        report.fail('unhealthy', describe(this.notices) || failure)
      }
      await this.sleep(LOOK_MS)
    }
  }

  private async repeat(everyMs: number, work: () => Promise<void>): Promise<void> {
    while (!this.isOver && !this.report.broken) {
      await this.sleep(everyMs)
      await work()
    }
  }

  private get nowMs(): number {
    return this.cluster.simulation.nowMs
  }

  private sleep(ms: number): Promise<void> {
    return this.cluster.simulation.sleep(ms)
  }
}

function describe(notices: readonly Notice[]): string {
  return notices.map(({ node, message, advice }) => `\n  ${node}: ${message} // ${advice}`).join('')
}
