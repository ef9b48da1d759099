import type { CassioClient } from '@cassiopeia/client'
import type { MembersRequest, NodeStatus } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import type { Workload } from '../small-workload'
import { Data } from './data'
import { type DiskPlan, drawPlan, type Step } from './plan'

const NODE = {
  replicationFactor: 3,
  antiEntropy: false,
  diskReserveBytes: 2 ** 18,
  memtableBytes: 2 ** 17,
  segmentBytes: 2 ** 17,
}
/** With their usual sizes, one table or the log of promises would exceed the reserve. */
const TUNING = {
  'autopilot.dead-ms-min': 1_000,
  'autopilot.stable-ms': 2_000,
  'store.table-bytes': 2 ** 17,
  'replica.promise-log-bytes': 2 ** 15,
}
/** Every disk begins with this much free space, for its reserve, its merges and the margin. */
const WORKING_BYTES = 1_800_000
const REMOVE_DEAD_AFTER_MS = 4_000
const LOOK_MS = 1_000
/** The operator steps in when nothing has changed for this long. */
const PATIENCE_MS = 25_000
const STEP_MS_MAX = 300_000

class BrokenRule extends Error {}

/** Members die, return and change on small disks. An operator does only what the status says. */
export const playDisks: Workload = (seed) => {
  const plan = drawPlan(seed)
  return onCluster(
    { seed, nodes: plan.spaces.length, node: NODE, tuning: TUNING },
    async (cluster) => {
      const world = new World(plan, cluster, await connectSdk(cluster, 'app'))
      try {
        await world.play()
        return undefined
      } catch (error) {
        if (!(error instanceof BrokenRule)) throw error
        return `${error.message}; after: ${world.story.join('; ')}; ${JSON.stringify(plan)}`
      } finally {
        // Removed nodes stop by themselves, which is no failure.
        const failures = cluster.fatalErrors.filter(({ message }) => !/was removed/.test(message))
        cluster.fatalErrors.splice(0, Infinity, ...failures)
      }
    },
  )
}

class World {
  readonly story: string[] = []
  /** The nodes that run, and are to have a share. */
  private readonly serving: Set<number>
  /** The nodes that have died with their data. They return at the end. */
  private readonly away: number[] = []
  /** A node whose disk equals that of its predecessor, which had space to spare. */
  private equalHeir: number | undefined
  private refusal = ''

  constructor(
    private readonly plan: DiskPlan,
    private readonly cluster: SimulatedCluster,
    private readonly client: CassioClient,
  ) {
    this.serving = new Set(plan.spaces.keys())
  }

  async play(): Promise<void> {
    const { plan, cluster } = this
    const place = [...this.serving].map((index) => ({
      node: this.addressOf(index),
      datacenter: 'dc1',
      rack: this.rackOf(index),
    }))
    if (plan.racks > 1) await cluster.members.change({ place })
    const data = new Data(plan, this.client)
    await data.write()
    await cluster.simulation.sleep(3_000)
    plan.spaces.forEach((space, index) => void this.setSpace(index, space))
    for (const step of plan.steps) {
      const removeDeadAfterMs = step.isByHand ? null : REMOVE_DEAD_AFTER_MS
      await cluster.members.ask('change', { removeDeadAfterMs })
      await this.take(step)
      await this.settle(step)
      // The next loss must not come before a lost voter has been replaced.
      await cluster.simulation.sleep(5_000)
    }
    for (const index of this.away) {
      this.story.push(`${index} returns`)
      this.serving.add(index)
      await this.settle(plan.steps[0]!)
    }
    if (!(await data.isWhole())) throw new BrokenRule('acknowledged-write-lost')
  }

  private async take({ kind, isByHand, draw, space }: Step): Promise<void> {
    const { cluster, serving } = this
    const index = [...serving][Math.floor(draw * serving.size)]!
    const old = cluster.node(index).nodeId
    const isSpare = serving.size > NODE.replicationFactor
    this.equalHeir = undefined
    if (kind === 'newcomer') {
      const added = await this.startNew(space, { add: !isByHand })
      if (isByHand) await this.type({ add: [this.addressOf(added)] })
    } else if (kind === 'drain' && isSpare) {
      serving.delete(index)
      await this.type({ drain: [old] })
    } else if (kind === 'death' && isSpare) {
      this.story.push(`${index} dies`)
      cluster.kill(index)
      serving.delete(index)
      this.away.push(index)
      if (isByHand) await this.type({ remove: [old] })
    } else {
      this.story.push(`${index} returns empty`)
      const { disk } = cluster.machine(index)
      if (disk.freeBytes() >= 0.9 * WORKING_BYTES) this.equalHeir = index
      cluster.kill(index)
      disk.wipe()
      await cluster.restart(index, this.optionsOf(index, !isByHand))
      if (isByHand) await this.type({ replace: [{ old, by: cluster.node(index).nodeId }] })
    }
  }

  /** Writes, watches and follows the status, until the members are the serving nodes. */
  private async settle(step: Step): Promise<void> {
    const { simulation } = this.cluster
    const limitMs = simulation.nowMs + STEP_MS_MAX
    let [seen, seenMs] = ['', simulation.nowMs]
    for (let turn = 0; ; turn += 1) {
      await simulation.sleep(LOOK_MS)
      this.superviseNodes()
      this.checkDisks()
      // A write may fail while its node dies. A full disk shows in the node's log.
      this.client.set(`load-${turn % 20}`, turn).catch(() => {})
      const status = this.status()
      const members = status.members.map(
        ({ address, role, state }) => `${address} ${role} ${state}`,
      )
      const wanted = [...this.serving].map((index) => `${this.addressOf(index)} normal alive`)
      const isAtRest = status.move === null && `${members.sort()}` === `${wanted.sort()}`
      if (isAtRest && [...this.serving].every((index) => this.isMember(index, status))) return
      const state = `${members} ${status.move?.done}`
      if (state !== seen) [seen, seenMs] = [state, simulation.nowMs]
      if (simulation.nowMs > limitMs) throw new BrokenRule(`moves-end: ${state}`)
      if (simulation.nowMs < seenMs + PATIENCE_MS) continue
      await (status.move === null ? this.override(status) : this.unblock(status, step))
      seenMs = simulation.nowMs
    }
  }

  /** Follows the advice on a move that stands still. */
  private async unblock({ move, problems = [] }: NodeStatus, { canGrow }: Step): Promise<void> {
    const named = problems.filter(({ kind }) => kind === 'moving')
    if (named.length === 0) throw new BrokenRule(`silent: ${JSON.stringify(move)}`)
    if (move!.bytesPerSecond > 0) throw new BrokenRule(`stale-rate: ${JSON.stringify(move)}`)
    for (const { node, advice } of named) {
      const index = this.cluster.contactPoints.indexOf(node)
      if (index === this.equalHeir) throw new BrokenRule(`needless-wait: for ${node}`)
      const old = /--replace (\S+)=NEW/.exec(advice)?.[1]
      if (old === undefined) throw new BrokenRule(`silent: ${advice}`)
      if (canGrow) {
        this.story.push(`the disk of ${index} grows`)
        this.setSpace(index, 4)
        continue
      }
      const heir = await this.startNew(4, { rack: this.rackOf(index) })
      this.serving.delete(index)
      await this.type({ replace: [{ old, by: this.addressOf(heir) }] })
    }
  }

  /** Makes a change that the cluster has left to the operator. */
  private async override({ automaticChanges = [], members }: NodeStatus): Promise<void> {
    const left = automaticChanges.find(({ obstacle }) => obstacle !== undefined)
    if (left === undefined) throw new BrokenRule(`acts: ${this.refusal || 'nothing happens'}`)
    const { action, nodes, obstacle } = left
    this.story.push(obstacle!)
    const idsOf = (isAlive: boolean) =>
      members.flatMap(({ id, address, state }) =>
        nodes.includes(address) && (state === 'alive') === isAlive ? id : [],
      )
    const [dead, live] = [idsOf(false), idsOf(true)]
    const replace = [{ old: dead[0]!, by: live[0]! }]
    await this.type({ add: { add: live }, remove: { remove: dead }, replace: { replace } }[action])
  }

  private async type(request: MembersRequest): Promise<void> {
    this.story.push(JSON.stringify(request))
    // By then a new node has reported its disk.
    await this.cluster.simulation.sleep(2 * LOOK_MS)
    await this.cluster.members.begin(request).catch(({ message }: Error) => {
      throw new BrokenRule(`needless-refusal: ${message}`)
    })
  }

  /** Starts each serving node that has stopped, as a supervisor does. */
  private superviseNodes(): void {
    const { cluster } = this
    for (const index of this.serving) {
      if (cluster.isRunning(index)) continue
      cluster.restart(index, this.optionsOf(index, true)).catch((error: Error) => {
        if (!/was removed/.test(error.message)) this.refusal = error.message
      })
    }
  }

  private checkDisks(): void {
    for (const machine of this.cluster.simulation.processes) {
      const full = machine.logLines().find(({ event }) => event.startsWith('the disk is full'))
      if (full !== undefined) throw new BrokenRule(`disk-filled: ${machine.name} at ${full.timeMs}`)
    }
  }

  private async startNew(space: number, options: { add?: boolean; rack?: string }) {
    const index = this.cluster.contactPoints.length
    this.story.push(`${index} starts`)
    const starting = this.cluster.startNewcomer({ ...this.optionsOf(index, false), ...options })
    this.setSpace(index, space)
    await starting
    this.serving.add(index)
    return index
  }

  private setSpace(index: number, share: number): void {
    const { disk } = this.cluster.machine(index)
    disk.faults.quotaBytes = Math.round(disk.usedBytes + WORKING_BYTES + share * this.plan.bytes)
  }

  private optionsOf(index: number, add: boolean) {
    const others = [...this.serving].filter((each) => each !== index)
    return { add, rejoin: true, rack: this.rackOf(index), join: others.map(this.addressOf) }
  }

  private status(): NodeStatus {
    const { cluster } = this
    const isSteady = (index: number) => cluster.isRunning(index) && !this.away.includes(index)
    return cluster.node([...this.serving].find(isSteady) ?? [...this.serving][0]!).reports.status()
  }

  private isMember(index: number, { members }: NodeStatus): boolean {
    const { cluster } = this
    return cluster.isRunning(index) && members.some(({ id }) => id === cluster.node(index).nodeId)
  }

  private rackOf(index: number): string {
    return `rack${1 + (index % this.plan.racks)}`
  }

  private readonly addressOf = (index: number): string => this.cluster.contactPoints[index]!
}
