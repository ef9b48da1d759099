import type { CassioClient, Mirror, Watch } from '@cassiopeia/client'
import { untilCurrent } from './claims'
import type { Scene } from './scene'

const PREFIX = 'yard:'
const LOCAL = { consistency: 'LOCAL_QUORUM' } as const
/** Clocks of the simulated machines run at slightly different rates. */
const DRIFT_MS = 50
/** Hints and repair bring the writes of other datacenters within this time. */
const ARRIVAL_MS_MAX = 120_000

interface Write {
  readonly key: string
  readonly acknowledgedMs: number
  /** The datacenter whose local followers must have it; undefined for those at QUORUM. */
  readonly datacenter: string | undefined
}

interface Follower {
  readonly datacenter: string | undefined
  readonly watch: Watch
  readonly mirror: Mirror
  readonly reported: Set<string>
  hasGap: boolean
}

/**
 * Each datacenter has a watch and a mirror at each level, and workers write new keys at both.
 * Whichever links are cut, `staleMs` must bound the age of missing writes: for a follower at
 * LOCAL_QUORUM those of its datacenter, and for one at QUORUM those of QUORUM.
 */
export class LocalFollowers {
  private readonly writes: Write[] = []
  private readonly followers: Follower[] = []
  private count = 0

  constructor(private readonly scene: Scene) {}

  async begin(): Promise<void> {
    const { scene } = this
    const nodes = scene.world.cluster.contactPoints.map((_, node) => node)
    for (const [datacenter, node] of new Map(nodes.map((n) => [scene.datacenterOf(n), n]))) {
      const client = await scene.sdk(node)
      await this.follow(client, datacenter)
      await this.follow(client, undefined)
    }
  }

  async write(worker: number, client: CassioClient): Promise<void> {
    const { scene } = this
    const key = `${PREFIX}${this.count++}`
    const isLocal = scene.random.chance(0.5)
    const options = { ...(isLocal && LOCAL), ...(scene.random.chance(0.3) && { ifAbsent: true }) }
    const { outcome } = await scene.attempt(`set ${key}`, () =>
      client.set(key, 1, options as object),
    )
    const datacenter = isLocal ? scene.datacenterOf(worker) : undefined
    if (outcome === 'ok') this.writes.push({ key, datacenter, acknowledgedMs: scene.nowMs })
  }

  checkBounds(): void {
    const { scene } = this
    for (const { datacenter, watch, mirror, reported, hasGap } of this.followers) {
      const name = datacenter === undefined ? 'at QUORUM' : `of ${datacenter}`
      for (const { key, acknowledgedMs, datacenter: writer } of this.writes) {
        if (writer !== datacenter) continue
        const ageMs = scene.nowMs - acknowledgedMs - DRIFT_MS
        if (ageMs > mirror.staleMs && !mirror.has(key)) {
          scene.wrong('stale-bound', `a mirror ${name} lacks ${key}`)
        }
        if (ageMs > watch.staleMs && !reported.has(key) && !hasGap) {
          scene.wrong('change-missed', `a watch ${name} has not reported ${key}`)
        }
      }
    }
  }

  /** In the end every mirror has the writes of all datacenters. */
  async finish(): Promise<void> {
    const { scene, writes } = this
    // Without `failover`, a client at a LOCAL level stays with its datacenter when that is removed.
    const followers = this.followers.filter(
      ({ datacenter }) => datacenter === undefined || !scene.isGone(datacenter),
    )
    const all = followers.flatMap(({ watch, mirror }) => [watch, mirror])
    await untilCurrent(scene, 'a local follower', () => Math.max(...all.map((it) => it.staleMs)))
    this.checkBounds()
    // Hints promise nothing, so without anti-entropy an operator must start the repair.
    if (!scene.plan.node.antiEntropy) {
      const operator = await scene.sdk(0)
      await scene.persist(() => operator.repair())
    }
    const missing = () => writes.find(({ key }) => followers.some((it) => !it.mirror.has(key)))
    const untilMs = scene.nowMs + ARRIVAL_MS_MAX
    while (missing() !== undefined && scene.nowMs < untilMs) await scene.sleep(1_000)
    const lost = missing()
    if (lost !== undefined) scene.wrong('copy-differs', `${lost.key} has not reached all mirrors`)
    const ends = this.followers.flatMap(({ watch, mirror }) => [watch.return(), mirror.close()])
    await Promise.all(ends)
  }

  private async follow(client: CassioClient, datacenter: string | undefined): Promise<void> {
    const consistency = datacenter === undefined ? 'QUORUM' : 'LOCAL_QUORUM'
    const watch = client.watch({ prefix: PREFIX, timeoutMs: 600_000, consistency })
    const mirror = client.mirror(PREFIX, { consistency })
    const follower = { datacenter, watch, mirror, reported: new Set<string>(), hasGap: false }
    await Promise.all([watch.started, mirror.ready])
    this.followers.push(follower)
    this.scene.inBackground(this.read(follower))
  }

  private async read(follower: Follower): Promise<void> {
    for await (const event of follower.watch) {
      if (event.type === 'gap') follower.hasGap = true
      else follower.reported.add(event.key)
    }
  }
}
