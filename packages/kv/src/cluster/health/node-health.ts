import type { Logger } from '@cassiopeia/env'
import {
  type ClusterMap,
  type MoveProgress,
  machineAddress,
  type Problem,
  type ProblemKind,
  readProblems,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { describeClock } from '../../base/clock/clock-check'
import type { Stamper } from '../../base/clock/stamper'
import { VERSION } from '../../base/common/version'
import type { NodeTls } from '../../base/transport/node-tls'
import type { GossipCore } from '../gossip/gossip-core'
import { describeHostMajorities } from '../members/plan/host-majorities'
import { acceptLossCommand, describePastLosses } from '../members/plan/losses'
import type { ClusterView } from '../topology/cluster-view'
import type { Membership } from '../topology/membership'
import { findBackupProblems } from './backup-health'
import { type ClusterState, findClusterProblems } from './cluster-problems'
import { findKeyspaceProblems } from './keyspace-problems'
import { LeaderWatch, type LeaderWatchParts } from './leader-watch'
import { type Finding, findOwnProblems, findTlsProblems } from './own-problems'
import type { PartitionWatch } from './partition-states'
import { type RebuildState, RebuildWatch } from './rebuild-watch'
import { silentDatacenters } from './silent-datacenters'
import type { SlowNodeWatch } from './slow-node-watch'

/** Limits on the refused joins that are remembered, because other nodes supply the texts. */
const JOINS_MAX = 256
const JOIN_CHARACTERS_MAX = 8 * 1024

export interface HealthParts {
  readonly address: string
  readonly store: Pick<CellStore, 'stats'>
  readonly stamper: Pick<Stamper, 'clockProblem' | 'reading'>
  readonly membership: Membership
  readonly gossip: GossipCore
  readonly partitions: PartitionWatch
  readonly slowNodes: Pick<SlowNodeWatch, 'findings' | 'wasStarved'>
  readonly logger: Logger
  readonly move: () => MoveProgress | null
  /** This node's problems with the S3 bucket that stores files. */
  readonly bucket: () => { findings(nowMs: number): readonly Finding[] }
  /** Problems with keys that an old release stored under a prefix that is now reserved. */
  readonly leftovers: () => readonly Finding[]
  /** The repair of a damaged data directory. */
  readonly selfRepair: {
    readonly replicasLeft: number
    findings(node: string): readonly Finding[]
  }
  readonly mover: Pick<RebuildState, 'movedBytes'>
  readonly settings: Pick<RebuildState, 'dataDirectory'>
  readonly askLeader: LeaderWatchParts['askLeader']
  /** Problems with CQL tables. */
  readonly tables: (nowMs: number) => readonly Finding[]
  readonly tls?: Pick<NodeTls, 'chain' | 'authorities' | 'failure' | 'hasFiles'> | undefined
}

/** A node whose join was refused is reported for this long. It asks again about every second. */
const JOINING_MS = 30_000

interface Refused {
  readonly reason: string
  readonly atMs: number
}

/**
 * Collects the problems that an operator should know about: this node's own problems, which its
 * heartbeats also carry, the problems that other nodes have sent, and those of the whole cluster.
 * Each problem has a kind, a duration and advice.
 */
export class NodeHealth {
  private readonly own: ProblemWatch
  private readonly cluster: ProblemWatch
  private readonly leader: LeaderWatch
  private readonly rebuild = new RebuildWatch()
  private readonly refused = new Map<string, Refused>()
  /** The data that was lost with former members, and the map for which that was computed. */
  private loss: ClusterState['loss']
  private lossMap: ClusterMap | undefined
  /** The warning about hosts with a majority, and the epoch for which it was computed. */
  private majorities = { epoch: 0, findings: [] as Finding[] }

  constructor(private readonly parts: HealthParts) {
    this.own = new ProblemWatch(parts.logger)
    this.cluster = new ProblemWatch(parts.logger)
    const authority = () => parts.membership.changes.authority
    this.leader = new LeaderWatch({ authority, askLeader: parts.askLeader })
  }

  /** Checks for problems. @param nowMs By the monotonic clock, as everywhere in this class. */
  check(nowMs: number): void {
    const { address, store, stamper, membership, slowNodes } = this.parts
    const { clockProblem } = stamper
    const clock = clockProblem && describeClock(clockProblem, stamper.reading.wallMs)
    const { view } = membership
    const isRequired = view?.map.access?.tls === 'required'
    const ofTls = findTlsProblems(address, this.parts.tls, isRequired, stamper.reading.wallMs)
    const wasStarved = slowNodes.wasStarved(nowMs)
    const stats = store.stats()
    const ofNode = findOwnProblems({ address, store: stats, clock, wasStarved })
    const ofKeys = [...this.parts.bucket().findings(nowMs), ...this.parts.leftovers()]
    this.own.update(
      [
        ...slowNodes.findings,
        ...ofNode,
        ...this.parts.selfRepair.findings(address),
        ...(view ? this.standstills(view, stats.damages.length, nowMs) : []),
        ...ofTls,
        ...ofKeys,
        ...this.parts.tables(nowMs),
      ],
      nowMs,
    )
    if (view === undefined) return
    const members = view.everyone.map((seat) => {
      const peer = view.peers[seat]
      const isSelf = seat === view.ownIndex
      const member = view.memberAt(seat)!
      const isTwin = (other: typeof member) =>
        other.id !== member.id && other.address === member.address
      const twins = view.isLive(seat) ? [] : view.map.members.filter(isTwin)
      return {
        shortId: twins.length > 0 ? member.id.slice(0, 8) : undefined,
        isLeftOver:
          member.phase === 'joined' && twins.some(({ id }) => view.isLive(view.seatOf(id))),
        address: view.addressOf(seat),
        isAlive: view.isLive(seat),
        isConnected: isSelf || peer?.isUsable === true,
        version: isSelf ? VERSION : peer?.version,
        lane: member.lane === undefined ? undefined : member,
      }
    })
    const partitions = this.parts.partitions.statesOf(view)
    const { epoch } = view.map
    const loss = partitions.unavailable === 0 ? undefined : this.lossOf(view.map)
    const silence = silentDatacenters(view)
    const unavailableKeys = this.parts.partitions.unavailableKeysOf(view)
    const move = this.parts.move()
    const state = { members, partitions, unavailableKeys, epoch, loss, silence, move }
    const ofKeyspaces = findKeyspaceProblems(view.map)
    const ofBackups = findBackupProblems(view.map.backups, stamper.reading.wallMs)
    this.cluster.update(
      [
        ...findClusterProblems(state),
        ...ofKeyspaces,
        ...this.majoritiesOf(view.map),
        ...this.joining(nowMs),
        ...ofBackups,
      ],
      nowMs,
    )
  }

  ownProblems(nowMs: number): readonly Problem[] {
    return this.own.problems(nowMs)
  }

  /** All known problems. Those that make requests fail come first. */
  problems(nowMs: number): readonly Problem[] {
    const { membership, gossip } = this.parts
    const { view } = membership
    // A member whose idle link is closed sends no reports, so its last one may be days old.
    const isHeard = (seat: number) => view!.isLive(seat) && view!.peers[seat]?.open === true
    const seats = view?.everyone.filter(isHeard) ?? []
    const others = seats.flatMap((seat) => {
      const sent = readProblems(gossip.stateOf(view!.map.seats[seat]!)?.load.problems)
      return sent.map((problem) => ({ ...problem, node: view!.addressOf(seat) }))
    })
    const reported = byMachine([...this.own.problems(nowMs), ...others], view?.map)
    const ofNodes = reported.filter(({ kind }) => kind !== 'no-leader')
    // Each voter reports the lack of a leader. This node's own report counts, or else the first.
    const noLeader = reported.find(({ kind }) => kind === 'no-leader')
    const ofLeader = noLeader ? [{ ...noLeader, node: '' }] : []
    const all = [...ofLeader, ...this.cluster.problems(nowMs), ...ofNodes]
    return all.sort((a, b) => Number(b.kind === 'no-quorum') - Number(a.kind === 'no-quorum'))
  }

  /**
   * Records that a node has asked to join.
   * @param reason Why it cannot join yet; undefined if it has joined.
   */
  noteJoin(address: string, reason: string | undefined, nowMs: number): void {
    const { refused } = this
    if (reason === undefined) refused.delete(address)
    else if (address.length + reason.length <= JOIN_CHARACTERS_MAX) {
      if (refused.size < JOINS_MAX || refused.has(address)) {
        refused.set(address, { reason, atMs: nowMs })
      }
    }
  }

  private standstills(view: ClusterView, damagedBlocks: number, nowMs: number): Finding[] {
    const { selfRepair, mover, settings } = this.parts
    const left = selfRepair.replicasLeft + damagedBlocks
    const rebuild = { left, movedBytes: mover.movedBytes, dataDirectory: settings.dataDirectory }
    return [...this.leader.check(view, nowMs), ...this.rebuild.check(view, rebuild, nowMs)]
  }

  private lossOf(map: ClusterMap): ClusterState['loss'] {
    if (this.lossMap !== map) {
      this.lossMap = map
      const message = describePastLosses(map)
      const advice = `To continue with what is left, type: ${acceptLossCommand(map)}`
      this.loss = message === undefined ? undefined : { message, advice }
    }
    return this.loss
  }

  private majoritiesOf(map: ClusterMap): Finding[] {
    if (this.majorities.epoch !== map.epoch) {
      const found = describeHostMajorities(map)
      const findings: Finding[] = found ? [{ kind: 'host-majority', node: '', ...found }] : []
      this.majorities = { epoch: map.epoch, findings }
    }
    return this.majorities.findings
  }

  private joining(nowMs: number): Finding[] {
    for (const [node, { atMs }] of this.refused) {
      if (nowMs - atMs > JOINING_MS) this.refused.delete(node)
    }
    return Array.from(this.refused, ([node, { reason }]) => ({
      kind: 'joining',
      node,
      message: `it asks to join the cluster and cannot yet: ${reason}`,
      advice: 'It keeps trying. A majority of the voters must answer: see cassio members.',
    }))
  }
}

/** Problems of what the lanes of a machine share: clock, disk, link and options. */
const OF_MACHINES: readonly ProblemKind[] = [
  'clock',
  'disk-full',
  'disk-slow',
  'link-slow',
  'certificate',
  'tls-off',
]

/** Reports such a problem once, with the machine's address. The oldest report counts. */
function byMachine(problems: readonly Problem[], map: ClusterMap | undefined): Problem[] {
  const found = new Map<unknown, Problem>()
  for (const problem of problems) {
    const member = map?.members.find(({ address }) => address === problem.node)
    if (member?.lane === undefined || !OF_MACHINES.includes(problem.kind)) {
      found.set(problem, problem)
      continue
    }
    const node = machineAddress(member)
    const name = `${problem.kind} ${node}`
    if (problem.sinceMs >= (found.get(name)?.sinceMs ?? 0)) found.set(name, { ...problem, node })
  }
  return [...found.values()]
}

/** A problem is logged only after this long, or each restart would fill all nodes' logs. */
const LOGGED_AFTER_MS = 10_000

interface Known {
  finding: Finding
  readonly noticedMs: number
  isLogged: boolean
}

/** Remembers when problems began, and logs their beginning and end. */
export class ProblemWatch {
  private readonly known = new Map<string, Known>()

  constructor(private readonly logger: Logger) {}

  /** @param findings All present problems. @param nowMs By the monotonic clock. */
  update(findings: readonly Finding[], nowMs: number): void {
    const names = new Set<string>()
    for (const finding of findings) {
      const name = `${finding.kind} ${finding.node}`
      names.add(name)
      const known = this.known.get(name)
      if (known === undefined) this.known.set(name, { finding, noticedMs: nowMs, isLogged: false })
      else known.finding = finding
    }
    for (const [name, known] of this.known) {
      if (!names.has(name)) this.end(name, known, nowMs)
      else if (!known.isLogged && nowMs - known.noticedMs >= LOGGED_AFTER_MS) this.begin(known)
    }
  }

  /** @param nowMs By the monotonic clock. */
  problems(nowMs: number): readonly Problem[] {
    return Array.from(this.known.values(), ({ finding, noticedMs }) => {
      return { ...finding, sinceMs: finding.sinceMs ?? Math.round(nowMs - noticedMs) }
    })
  }

  private begin(known: Known): void {
    const { kind, node, message, advice } = known.finding
    known.isLogged = true
    this.logger.warn('problem', { problem: kind, ...(node && { node }), reason: message, advice })
  }

  private end(name: string, { finding, noticedMs, isLogged }: Known, nowMs: number): void {
    this.known.delete(name)
    if (!isLogged) return
    const { kind, node } = finding
    const seconds = Math.round((nowMs - noticedMs) / 1_000)
    this.logger.info('problem solved', { problem: kind, ...(node && { node }), seconds })
  }
}
