import type { Ports } from '@cassiopeia/env'
import { RepeatedLines, Sleeper } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMap,
  type ControlMethod,
  decodeClusterMap,
  type FullMapAnswer,
  isRejected,
  type JoinParams,
  type MapParams,
  type MembersAnswer,
  MessageType,
  needsMigration,
  PROTOCOL_VERSION,
  parseAddress,
  refusesConnection,
  type Welcome,
} from '@cassiopeia/protocol'
import type { NodeSettings } from '../../base/common/options'
import { SharedTimer } from '../../base/common/shared-timer'
import { Flusher } from '../../base/transport/flusher'
import { LoopTime } from '../../base/transport/loop-time'
import type { NodeTls } from '../../base/transport/node-tls'
import { OutputBudget } from '../../base/transport/output-budget'
import { PeerCalls } from '../../base/transport/peer-calls'
import { PeerLink, type PeerLinkOwner } from '../../base/transport/peer-link'
import { TimeSlices } from '../../base/transport/time-slices'
import { TurnClock } from '../../base/transport/turn-clock'
import { tooOldText, versionError } from './feature-gate'
import { Seeds } from './seeds'

const CALL_TIMEOUT_MS = 15_000
/** The pause before the calls are repeated. */
const PAUSE_MS = 1_000
/** A joining node asks its seeds (option `join`), and up to this many members that dialled it. */
const CALLERS_MAX = 8

/**
 * Lets a new node join an existing cluster. The node calls the addresses in its option `join` as a
 * client would: first to get the cluster map, which contains the layout of the data, then to become
 * a member. It keeps trying until one of the addresses answers.
 */
export class Joining implements PeerLinkOwner {
  /** The links to the fixed seeds, and to members that have dialled this node. */
  private readonly lasting: PeerLink[] = []
  /** The links to the addresses that `seeds` has looked up. */
  private readonly found = new Map<string, PeerLink>()
  private readonly seeds: Seeds
  private readonly linkTo: (seed: string) => PeerLink
  private readonly calls: PeerCalls
  private readonly lines: RepeatedLines
  /** The pause between attempts. It ends early when a connection opens or fails. */
  private readonly rest: Sleeper
  private closed = false

  constructor(
    private readonly settings: NodeSettings,
    private readonly ports: Ports,
    tls?: NodeTls,
  ) {
    const { network, timers, random, logger, clock } = ports
    const time = new LoopTime(clock)
    this.lines = new RepeatedLines(logger, timers)
    this.rest = new Sleeper(timers)
    this.calls = new PeerCalls(timers, time)
    const turnClock = new TurnClock(timers, time)
    const transport = {
      network,
      timers,
      random,
      logger,
      time,
      repeatedLines: this.lines,
      regular: new SharedTimer(timers, () => time.refresh()),
      flusher: new Flusher(timers),
      outputBudget: new OutputBudget(settings.answerBytesMax, timers),
      turnClock,
      callSlices: new TimeSlices(timers, time, turnClock),
      tls,
    }
    const hello = () => ({ protocol: PROTOCOL_VERSION, role: 'client' }) as const
    const options = { ...settings, limits: settings, isAnyNode: true }
    this.linkTo = (seed) => new PeerLink(parseAddress(seed), hello, this, options, transport)
    this.seeds = new Seeds(settings, ports, (addresses) => this.onFound(addresses))
    for (const seed of this.seeds.fixed) this.addSeed(seed)
    this.seeds.refresh()
  }

  private get links(): PeerLink[] {
    return [...this.lasting, ...this.found.values()]
  }

  private onFound(addresses: readonly string[]): void {
    for (const [address, link] of this.found) {
      if (link.open || addresses.includes(address)) continue
      this.found.delete(address)
      link.close()
    }
    for (const address of addresses) {
      if (this.links.some(({ name }) => name === address)) continue
      const link = this.linkTo(address)
      this.found.set(address, link)
      link.start()
    }
  }

  /** Asks this address too. */
  addSeed(seed: string): void {
    const isFull = this.lasting.length >= this.settings.join.length + CALLERS_MAX
    if (this.closed || isFull || this.lasting.some(({ name }) => name === seed)) return
    const link = this.linkTo(seed)
    this.lasting.push(link)
    link.start()
  }

  /**
   * Fetches the cluster map. `host` is this node's own host on the connection that answered.
   * @throws CassioError CASSIO_FOUNDING_MISMATCH if the cluster is too old for this release.
   */
  async find(): Promise<{ readonly map: ClusterMap; readonly host: string }> {
    const params: MapParams = { knowsDatacenters: true, datacenters: [this.settings.datacenter] }
    const read = (given: unknown, link: PeerLink) => {
      const full = (given instanceof Uint8Array ? { map: given } : given) as FullMapAnswer | null
      return { bytes: asMapBytes(full?.map, link), tables: full?.tables }
    }
    const { answer, link } = await this.ask('map', params, read)
    const map = {
      ...decodeClusterMap(answer.bytes),
      ...(answer.tables && { tables: answer.tables }),
    }
    if (needsMigration(map)) {
      throw versionError(tooOldText(link.name))
    }
    return { map, host: link.localHost }
  }

  /** Makes this node a member. @returns the cluster map that contains it. */
  async join(params: JoinParams): Promise<ClusterMap> {
    const { answer } = await this.ask('join', params, asMapBytes)
    return decodeClusterMap(answer)
  }

  /** Asks the Raft leader for the map's epoch and the progress of moving data. */
  async progress(): Promise<MembersAnswer> {
    const read = (answer: unknown) => answer as MembersAnswer
    return (await this.ask('members', { action: 'progress' }, read)).answer
  }

  close(): void {
    this.closed = true
    this.rest.wake()
    this.calls.close()
    this.seeds.close()
    this.lines.close()
    for (const link of this.links) link.close()
  }

  onPeerOpen(peer: PeerLink, { epoch }: Welcome): void {
    // Epoch 0 means that the peer has no map. Its host name may resolve to several nodes, including
    // this one, so the next attempt may reach a node that has a map.
    if (epoch === 0) {
      peer.refuse(
        new CassioError('CASSIO_UNAVAILABLE', `${peer.name} has not joined a cluster itself yet`),
      )
    }
    this.rest.wake()
  }

  onPeerMessage(peer: PeerLink, type: number, buffer: Buffer, from: number, to: number): void {
    if (type === MessageType.RESULT || type === MessageType.FAULT) {
      this.calls.onAnswer(peer, type, buffer.subarray(from, to))
    }
  }

  onPeerLost(peer: PeerLink): void {
    this.calls.onPeerLost(peer)
  }

  onPeerUnreached(_peer: PeerLink): void {
    this.rest.wake()
  }

  /** @param read Throws if the answer cannot be used. */
  private async ask<Answer>(
    method: ControlMethod,
    params: unknown,
    read: (answer: unknown, link: PeerLink) => Answer,
  ): Promise<{ readonly answer: Answer; readonly link: PeerLink }> {
    const { logger } = this.ports
    const seeds = this.settings.join.join(', ')
    if (!this.links.some(({ open }) => open)) await this.rest.sleep(PAUSE_MS)
    for (let loggedReason = ''; ; ) {
      let failure: CassioError | undefined
      let refusal: CassioError | undefined
      for (const link of this.links) {
        try {
          const answer = await this.calls.call(link, method, params, CALL_TIMEOUT_MS)
          return { answer: read(answer, link), link }
        } catch (error) {
          failure = error as CassioError
        }
        if (this.closed) throw new CassioError('CASSIO_CLOSED', 'the node was stopped')
        if (refusesConnection(failure.code) && !link.open) refusal ??= failure
        else if (isRejected(failure.code) || refusesConnection(failure.code)) throw failure
      }
      // One address may belong to another cluster by now, so its refusal counts only if no other
      // address can still answer.
      const mayAnswer = this.links.some(({ lastError }) => lastError === undefined)
      if (refusal !== undefined && !mayAnswer) throw refusal
      const reason = failure?.message ?? 'not reached yet'
      // A founding member usually finds no existing cluster, so that deserves no warning.
      const level = method === 'map' && this.settings.members.length > 0 ? 'info' : 'warn'
      if (reason !== loggedReason)
        logger[level]('waiting for the cluster to join', { seeds, reason })
      loggedReason = reason
      this.seeds.refresh()
      await this.rest.sleep(PAUSE_MS)
      if (this.closed) throw new CassioError('CASSIO_CLOSED', 'the node was stopped')
    }
  }
}

function asMapBytes(answer: unknown, { name }: PeerLink): Buffer {
  if (answer instanceof Uint8Array) return Buffer.from(answer)
  throw new CassioError('CASSIO_PROTOCOL', `${name}: the answer contains no cluster map`)
}
