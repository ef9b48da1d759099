import type { CassioClient } from '@cassiopeia/client'
import { type Ports, Sleeper } from '@cassiopeia/env'
import { CassioError, type MembersRequest, type NodeStatus } from '@cassiopeia/protocol'
import { nextStep, type ObservedCluster, type Site, type Step } from './next-step'
import type { Scale, StatefulSet, StatefulSetEvent } from './stateful-set'

const PASS_MS = 2_000
/** Failures cause a warning after this long. An election or a restart takes less time. */
const FAILING_MS = 30_000
/** The interval at which a lasting warning is repeated: Kubernetes drops events after an hour. */
const REPEAT_MS = 600_000

const REASONS: Readonly<Record<Step['kind'], string>> = {
  scale: 'Scaling',
  change: 'ChangingMembers',
  wait: 'Waiting',
  blocked: 'Blocked',
  done: 'Scaled',
}

export type ScalerClient = Pick<CassioClient, 'connect' | 'disconnect' | 'status' | 'members'>

export interface ScalerOptions {
  readonly replicas: number
  readonly cores?: number | undefined
  readonly site?: Site
  readonly set: StatefulSet
  readonly newClient: () => ScalerClient
}

/** The cluster as one pass of the scaler has observed it, and the client that was used. */
interface Sighting {
  readonly client: ScalerClient
  readonly status: NodeStatus
  readonly cluster: ObservedCluster
}

/**
 * Scales a Kubernetes StatefulSet, and the cluster that runs in it, to a given number of nodes.
 * - `next-step.ts` decides what to do next, partly by the rules of the nodes' autopilot.
 * - `stateful-set.ts` sends the requests to Kubernetes.
 *
 * Each pass reads the number of pods and the cluster's members, and takes one step. A failed step
 * is not retried: the next pass decides afresh. State is kept between passes only to measure how
 * long the scaler has waited, and to avoid repeated reports.
 */
export class Scaler {
  private client: ScalerClient | undefined
  private readonly rest: Sleeper
  private closed = false
  private seen = { shape: '', sinceMs: 0 }
  private failingSinceMs: number | undefined
  private reported = { text: '', atMs: 0 }

  constructor(
    private readonly options: ScalerOptions,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'logger'>,
  ) {
    this.rest = new Sleeper(ports.timers)
  }

  /**
   * Runs passes until `close`.
   * @throws CassioError CASSIO_CONFIG if the pod has no service account.
   */
  async run(): Promise<void> {
    try {
      while (!this.closed) {
        await this.pass()
        if (!this.closed) await this.rest.sleep(PASS_MS)
      }
    } finally {
      await this.dropClient()
    }
  }

  /** Makes `run` resolve after the current pass. */
  close(): void {
    this.closed = true
    this.rest.wake()
  }

  private async pass(): Promise<void> {
    const { replicas, cores, site, set } = this.options
    let scale: Scale | undefined
    try {
      scale = await set.readScale()
      const found = await this.observe().catch((error: Error) => error)
      const sighting = found instanceof Error ? undefined : found
      const step = nextStep({
        ...site,
        name: set.name,
        replicas,
        cores,
        pods: scale.pods,
        cluster: sighting?.cluster,
        unchangedMs: this.unchangedMs(scale, sighting),
      })
      const notes = this.closed ? undefined : await this.take(step, scale, sighting)
      if (notes === undefined) return
      this.failingSinceMs = undefined
      const type = step.kind === 'blocked' ? 'Warning' : 'Normal'
      const cause = found instanceof Error && step.kind === 'blocked' ? ` (${found.message})` : ''
      const event = { type, reason: REASONS[step.kind], message: step.text + cause } as const
      await this.report(scale, event, step.text)
      for (const message of notes) {
        await this.report(scale, { type: 'Normal', reason: 'Note', message }, message)
      }
    } catch (error) {
      if (!(error instanceof CassioError) || error.code === 'CASSIO_CONFIG') throw error
      await this.onFailure(scale, error)
    }
  }

  private async observe(): Promise<Sighting> {
    this.client ??= this.options.newClient()
    const { client } = this
    try {
      await client.connect()
      const status = await client.status()
      if (status.clusterId === '') throw new Error('the cluster has not formed yet')
      const members = status.members.map(({ role = 'normal', state, isVoter = false, ...rest }) => {
        return { ...rest, role, isVoter, isAlive: state === 'alive' }
      })
      const { replicationFactor, scheme, move } = status
      const cluster = { replicationFactor, scheme, members, isMoving: Boolean(move) }
      return { client, status, cluster }
    } catch (error) {
      // Use a new client next time. A client is bound to one cluster id, and the id changes if the
      // pods lose all volumes and form a new cluster.
      await this.dropClient()
      throw error
    }
  }

  private unchangedMs({ pods }: Scale, sighting: Sighting | undefined): number {
    const nowMs = this.ports.clock.monotonicMs()
    const shape = JSON.stringify([
      pods,
      sighting?.cluster.members.map(({ id, isAlive }) => [id, isAlive]),
    ])
    if (shape !== this.seen.shape) this.seen = { shape, sinceMs: nowMs }
    return nowMs - this.seen.sinceMs
  }

  /** Carries out a step. Returns the cluster's notes, or undefined if the observation was stale. */
  private async take(
    step: Step,
    scale: Scale,
    sighting: Sighting | undefined,
  ): Promise<readonly string[] | undefined> {
    if (step.kind === 'scale') {
      if (step.pods < scale.pods) {
        // Before stopping pods, ask the Raft leader whether the cluster map is still the same. The
        // node that we observed may be cut off, and so unaware that one of these pods now has data.
        const { epoch } = await sighting!.client.members()
        if (epoch !== sighting!.status.epoch) return undefined
      }
      return (await this.options.set.scale(scale, step.pods)) ? [] : undefined
    }
    if (step.kind !== 'change') return []
    const { client, status } = sighting!
    try {
      const { epoch } = status
      const { plan } = await client.members({ action: 'change', change: step.change, epoch })
      return plan?.notes ?? []
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
      if (error.code === 'CASSIO_STALE_MAP') return undefined
      const message = `${step.text} failed: ${error.message}${adviceOn(error, step.change)}`
      throw new CassioError(error.code, message, {}, { cause: error })
    }
  }

  private async onFailure(scale: Scale | undefined, { code, message }: CassioError): Promise<void> {
    const nowMs = this.ports.clock.monotonicMs()
    this.failingSinceMs ??= nowMs
    if (scale !== undefined && nowMs < this.failingSinceMs + FAILING_MS) {
      this.ports.logger.debug('a step has failed', { code, reason: message })
      return
    }
    // Drop numbers, such as the free disk space, or each pass's message would count as new.
    const subject = message.replaceAll(/\d/g, '')
    await this.report(scale, { type: 'Warning', reason: REASONS.blocked, message }, subject)
  }

  /** Logs an event and sends it to Kubernetes, unless it repeats the last type and `subject`. */
  private async report(
    scale: Scale | undefined,
    event: StatefulSetEvent,
    subject: string,
  ): Promise<void> {
    const { clock, logger } = this.ports
    const isWarning = event.type === 'Warning'
    const [text, atMs] = [`${event.type} ${subject}`, clock.monotonicMs()]
    // Report actions even if they repeat. The scaler undoes each manual `kubectl scale` anew.
    const isAction = event.reason === REASONS.scale || event.reason === REASONS.change
    const isDue = isAction || (isWarning && atMs >= this.reported.atMs + REPEAT_MS)
    if (text === this.reported.text && !isDue) return
    this.reported = { text, atMs }
    logger[isWarning ? 'warn' : 'info'](event.message)
    if (scale === undefined) return
    await this.options.set.addEvent(scale, event).catch(({ message }: Error) => {
      logger.warn('the event cannot be added', { reason: message })
    })
  }

  private async dropClient(): Promise<void> {
    const { client } = this
    this.client = undefined
    await client?.disconnect()
  }
}

/** Suggests the `--accept-loss` command, because only a human operator may accept data loss. */
function adviceOn(
  { message }: CassioError,
  { add = [], remove = [], replace = [] }: MembersRequest,
): string {
  const short = (id: string) => id.slice(0, 8)
  const flags = [
    ...add.map((id) => `--add ${short(id)}`),
    ...remove.map((id) => `--remove ${short(id)}`),
    ...replace.map(({ old, by }) => `--replace ${short(old)}=${short(by)}`),
  ]
  if (flags.length === 0 || !message.includes('--accept-loss')) return ''
  const command = `cassio members ${flags.join(' ')} --accept-loss`
  return `. The scaler never does that. If the volumes are gone for good: ${command}`
}
