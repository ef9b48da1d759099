import { Call, CassioError, decodeCall, type Hello, MessageType } from '@cassiopeia/protocol'
import type { Link, LinkOwner } from '../../base/transport/link'
import type { LoopTime } from '../../base/transport/loop-time'
import type { GossipSender, GossipService } from '../../cluster/gossip/gossip-service'
import type { Membership } from '../../cluster/topology/membership'
import { StepAnswers, type StepService } from '../../replication/paxos/acceptor/step-service'
import type { ReplicaService } from '../../replication/replica/replica-service'
import type { WriteRelay } from '../../replication/replica/write-relay'
import type { CallTable } from '../../services/keys/call-table'
import { answerCall } from './answer-call'

export interface PeerSessionParts {
  readonly replica: ReplicaService
  readonly relay: WriteRelay
  readonly steps: StepService
  readonly membership: Membership
  readonly gossip: GossipService
  readonly time: LoopTime
  readonly calls: {
    readonly table: CallTable
    /** @throws CassioError which is sent back as the answer. */
    answerPeer(
      nodeId: string,
      method: string,
      params: unknown,
      deadlineMs: number,
    ): Promise<unknown>
  }
}

/** A connection that another node has dialled. This node answers the requests on it. */
export class PeerSession implements LinkOwner, GossipSender {
  readonly address: string
  private readonly lane: number | undefined
  readonly nodeId: string
  readonly generation: number
  readonly sinceMs: number
  /** Whether the peer has sent anything but gossip since its last gossip message. */
  hasAsked = false
  private readonly stepAnswers: StepAnswers

  constructor(
    private readonly link: Link,
    hello: Hello,
    private readonly parts: PeerSessionParts,
  ) {
    this.address = hello.address!
    this.lane = hello.lane
    this.nodeId = hello.nodeId!
    this.generation = hello.generation!
    this.sinceMs = parts.time.nowMs
    this.stepAnswers = new StepAnswers(link, this.nodeId)
  }

  onMessage(type: number, buffer: Buffer, from: number, to: number): void {
    if (type !== MessageType.GOSSIP) this.hasAsked = true
    if (type === MessageType.WRITE) {
      this.parts.replica.onWriteRequest(this.link, buffer, from, to)
    } else if (type === MessageType.READ) {
      this.parts.replica.onReadRequest(this.link, buffer, from, to)
    } else if (type === MessageType.STEP) {
      this.parts.steps.onRequest(this.stepAnswers, buffer, from, to)
    } else if (type === MessageType.MUTATE) {
      this.parts.replica.onMutateRequest(this.link, buffer, from, to)
    } else if (type === MessageType.SLICE) {
      this.parts.replica.onSliceRequest(this.link, buffer, from, to)
    } else if (type === MessageType.RELAY) {
      this.parts.relay.onRequest(this.link, buffer, from, to)
    } else {
      this.onRareMessage(type, buffer.subarray(from, to))
    }
  }

  /** Nothing needs to be cancelled: a closed link drops the answers to pending requests. */
  onLinkClosed(): void {}

  private onRareMessage(type: number, body: Buffer): void {
    const { membership, gossip } = this.parts
    try {
      if (type === MessageType.GOSSIP) {
        membership.refuseRemoved(this.nodeId)
        gossip.onMessage(this, body)
      } else if (type === MessageType.FOUNDING) membership.onFounding(this.address, body, this.lane)
      else if (type === MessageType.CALL) this.onCall(body)
      else if (type === MessageType.MAP_CHANGE) membership.changes.onMapChange(body)
      else if (type === MessageType.RAFT) membership.changes.authority.onMessage(this.nodeId, body)
      // Other types are ignored: those of later releases, and TRACE messages if tracing is off.
    } catch (error) {
      if (error instanceof CassioError) this.link.reject(error)
      else if (error instanceof RangeError) {
        this.link.reject(new CassioError('CASSIO_PROTOCOL', error.message))
      } else throw error
    }
  }

  private onCall(body: Buffer): void {
    if (body.length < Call.rest) throw new RangeError('a call is too short')
    const { method, params } = decodeCall(body)
    const id = body.readUInt32BE(Call.id)
    this.link.traces?.onCall(id, method, params)
    // A call that arrives after its deadline is dropped: the caller has already given up. But
    // subscribers still need a late message.
    const deadlineMs = body.readDoubleBE(Call.deadline)
    if (!(this.parts.time.nowMs <= deadlineMs) && method !== 'publish') return
    const answer = this.parts.calls.answerPeer(this.nodeId, method, params, deadlineMs)
    void answerCall(this.link, id, method, answer, this.parts.calls.table.rowOf(method))
  }
}
