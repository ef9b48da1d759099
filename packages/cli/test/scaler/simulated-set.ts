import { CassioClient } from '@cassiopeia/client'
import { type SimProcess, Simulation } from '@cassiopeia/env'
import type { MembersRequest } from '@cassiopeia/protocol'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import type { Site } from '../../src/scaler/next-step'
import { Scaler } from '../../src/scaler/scaler'
import { StatefulSet } from '../../src/scaler/stateful-set'
import { API_SERVER, FakeApiServer } from './fake-api-server'

/** A pod that is to stop runs this much longer, as with the chart's `preStop`. */
const STOP_MS = 5_000
const KUBELET_MS = 500
const WRITE_MS = 400
const LIMIT_MS = 400_000

interface Pod {
  readonly machine: SimProcess
  node?: Node | undefined
  stopAtMs?: number | undefined
}

/** Simulated nodes in the pods of a StatefulSet, with the chart's settings and a real scaler. */
export class SimulatedSet {
  readonly simulation: Simulation
  readonly api = new FakeApiServer()
  /** The keys whose writes were acknowledged. */
  readonly acknowledged: string[] = []
  /** Further settings for pods that start from now on. */
  settings: Partial<NodeOptions> = {}
  /** The chart's values for datacenters. They apply to pods and scalers that start from now on. */
  site: Pick<Site, 'datacenter' | 'leave'> & { join?: SimulatedSet } = {}
  private readonly pods: Pod[] = []
  private readonly founders: string[]
  private readonly scalerMachine: SimProcess
  private replicas = 0
  private writer: CassioClient | undefined

  /** @param world A seed, or the simulation of another set, which needs another `domain`. */
  constructor(
    world: number | Simulation,
    private readonly replicationFactor = 3,
    private readonly domain = 'db-nodes.invalid',
  ) {
    this.simulation = typeof world === 'number' ? new Simulation({ seed: world }) : world
    this.founders = Array.from({ length: replicationFactor }, (_, at) => `${this.hostOf(at)}:9000`)
    this.scalerMachine = this.simulation.process(`scaler.${domain}`)
    this.simulation.at(this.simulation.nowMs, () => this.tendPods())
  }

  /** Starts the scaler, after killing the one that runs. */
  setReplicas(replicas = this.replicas): void {
    this.replicas = replicas
    this.scalerMachine.kill()
    const ports = this.scalerMachine.restart()
    const { api } = this
    const set = new StatefulSet('db', API_SERVER, { ...ports, http: api, files: api.files })
    const newClient = () =>
      new CassioClient({ contactPoints: this.contacts(), ports, connectTimeoutMs: 2_000 })
    const { join, ...given } = this.site
    const site = { ...given, domain: this.domain, factor: join && this.replicationFactor }
    void new Scaler({ replicas, site, set, newClient }, ports).run()
  }

  /** Installs the chart, and starts a client that writes all the time. */
  async install(replicas: number): Promise<void> {
    this.setReplicas(replicas)
    await this.settle()
    const { ports } = this.simulation.process('writer')
    const writer = new CassioClient({ contactPoints: this.founders, ports })
    this.writer = writer
    await this.simulation.run(writer.connect())
    void (async () => {
      for (let count = 0; ; count += 1) {
        const key = `key-${count}`
        await writer.set(key, key).then(
          () => this.acknowledged.push(key),
          () => {},
        )
        await this.simulation.sleep(WRITE_MS)
      }
    })()
    await this.simulation.advance(5 * WRITE_MS)
  }

  /** Lets time pass until the pods and the members are exactly those that were asked for. */
  settle(replicas = this.replicas): Promise<void> {
    const wanted = Array.from({ length: replicas }, (_, pod) => `db-${pod} normal`).join()
    return this.until(
      () =>
        this.api.pods === replicas &&
        this.members().join() === wanted &&
        this.pods.every(({ machine, node }, pod) =>
          pod < replicas
            ? node !== undefined && node.movement === null && !node.unreadiness('QUORUM')
            : !machine.alive,
        ),
    )
  }

  async until(isMet: () => boolean): Promise<void> {
    for (let waitedMs = 0; !isMet(); waitedMs += 100) {
      if (waitedMs > LIMIT_MS) {
        const story = [`${this.api.pods} pods`, ...this.members(), ...this.messages()]
        throw new Error(`seed ${this.simulation.seed}: stuck with\n${story.join('\n')}`)
      }
      await this.simulation.advance(100)
    }
  }

  /** The members in this set's pods, such as 'db-3 draining', by the newest map of any running node. */
  members(): string[] {
    const nodes = this.pods.flatMap(({ node }) => node ?? []).sort((a, b) => b.epoch - a.epoch)
    const members = nodes[0]?.reports.status().members ?? []
    return members
      .filter(({ address }) => address.endsWith(`.${this.domain}:9000`))
      .map(({ address, role }) => `${address.split('.')[0]} ${role}`)
      .sort()
  }

  /** The texts of the scaler's events. */
  messages(type?: 'Warning'): string[] {
    const { events } = this.api
    return events.filter((each) => (type ?? each.type) === each.type).map(({ message }) => message)
  }

  node(pod: number): Node {
    return this.pods[pod]!.node!
  }

  /**
   * Kills a pod, which then starts with an empty volume.
   * @returns a function that gives it the former volume back.
   */
  loseVolume(pod: number): () => void {
    const former = this.pods[pod]!
    this.stop(former)
    this.pods[pod] = this.newPod(pod)
    return () => {
      this.stop(this.pods[pod]!)
      this.pods[pod] = former
    }
  }

  /** Does what `kubectl delete pod` does. */
  restart(pod: number): void {
    this.stop(this.pods[pod]!)
  }

  /** Makes a change as an operator. */
  async change(change: MembersRequest): Promise<void> {
    await this.simulation.run(this.writer!.members({ action: 'change', change }))
  }

  /** The acknowledged keys that a read at QUORUM does not find. */
  async lostWrites(): Promise<string[]> {
    const keys = [...this.acknowledged]
    const values = await this.simulation.run(this.writer!.getMany(keys))
    return keys.filter((key, at) => values[at] !== key)
  }

  private tendPods(): void {
    const { nowMs } = this.simulation
    while (this.pods.length < this.api.pods) this.pods.push(this.newPod(this.pods.length))
    for (const [number, pod] of this.pods.entries()) {
      if (pod.machine.alive) {
        if (number >= this.api.pods) pod.stopAtMs ??= nowMs + STOP_MS
        if (nowMs >= (pod.stopAtMs ?? Number.POSITIVE_INFINITY)) this.stop(pod)
      } else if (number < this.api.pods) void this.start(pod)
    }
    this.simulation.at(nowMs + KUBELET_MS, () => this.tendPods())
  }

  private newPod(number: number): Pod {
    const name = `volume-${this.simulation.processes.length}`
    const machine = this.simulation.process(name, { host: this.hostOf(number) })
    machine.kill()
    return { machine }
  }

  private async start(pod: Pod): Promise<void> {
    const starting: Promise<Node> = startNode({
      listen: `${pod.machine.host}:9000`,
      ...(this.site.join === undefined && { members: this.founders }),
      ...(this.site.datacenter !== undefined && { datacenter: this.site.datacenter }),
      join: this.contacts(),
      rejoin: true,
      replicationFactor: this.replicationFactor,
      dataDirectory: '/data',
      partitionBits: 10,
      antiEntropy: false,
      ...this.settings,
      ports: pod.machine.restart(),
      // Like `cassio node`, a node that has left closes and starts again.
      onFatal: () => void starting.then((node) => node.close()).then(() => this.stop(pod)),
    })
    pod.node = await starting
  }

  private stop(pod: Pod): void {
    pod.machine.kill()
    pod.node = undefined
    pod.stopAtMs = undefined
  }

  private contacts(): string[] {
    return [...this.founders, ...(this.site.join?.founders ?? [])]
  }

  private hostOf(pod: number): string {
    return `db-${pod}.${this.domain}`
  }
}
