import {
  type CqlEvent,
  type CqlEventType,
  type CqlVersion,
  encodeEvent,
  type Schema,
  schemaChanges,
} from '@cassiopeia/cql'
import type { ClusterView, NodeContext } from '@cassiopeia/kv'
import { type HostKind, hostAt, hostsOf } from './system/driver-hosts'
import type { MemberAddress, MemberAddresses } from './system/member-addresses'
import { hasSameRing } from './system/token-ring'

/** A name server may learn a pod's new address late, so a change is followed for this long. */
const FOLLOW_MS = 30_000

export interface EventReceiver {
  readonly closed: boolean
  send(frame: Buffer): void
}

interface Subscription {
  readonly version: CqlVersion
  readonly types: ReadonlySet<CqlEventType>
}

/** What drivers have been told about a member. */
interface MemberState {
  readonly address: MemberAddress
  readonly isLive: boolean
}

/** Tells the connections that have sent REGISTER about changes of the schema and the members. */
export class ClusterEvents {
  private readonly subscriptions = new Map<EventReceiver, Subscription>()
  /** The state after the last event. It is followed only while there are subscriptions. */
  private told: { schema: Schema; view: ClusterView; members: Map<string, MemberState> } | undefined
  /** By seat: which members were live at the last event. */
  private wereLive: readonly boolean[] = []
  private isLookingUp = false
  private followsUntilMs = 0

  constructor(
    private readonly node: NodeContext,
    private readonly schema: () => Schema,
    private readonly addresses: MemberAddresses,
    private readonly kind: HostKind,
  ) {}

  async subscribe(
    receiver: EventReceiver,
    version: CqlVersion,
    added: readonly CqlEventType[],
  ): Promise<void> {
    if (this.told === undefined) await this.addresses.refresh(this.node.view.map.members)
    if (receiver.closed) return
    // The driver may have read the peers just before a name server has caught up.
    if (this.told === undefined) this.followsUntilMs = this.node.nowMs() + FOLLOW_MS
    const { view } = this.node
    this.told ??= { schema: this.schema(), view, members: this.noteMembers(view) }
    const types = new Set([...(this.subscriptions.get(receiver)?.types ?? []), ...added])
    this.subscriptions.set(receiver, { version, types })
  }

  forget(receiver: EventReceiver): void {
    this.subscriptions.delete(receiver)
    if (this.subscriptions.size === 0) this.told = undefined
  }

  /** Sends the events for all changes. Call it with each new view, and once a second. */
  check(): void {
    const { told, node } = this
    if (told === undefined || node.isStopping) return
    const schema = this.schema()
    const changes = schema === told.schema ? [] : schemaChanges(told.schema, schema)
    told.schema = schema
    for (const change of changes) this.publish({ type: 'SCHEMA_CHANGE', ...change })
    if (this.isLookingUp) return
    if (this.haveMembersChanged()) this.followsUntilMs = node.nowMs() + FOLLOW_MS
    else if (node.nowMs() >= this.followsUntilMs) return
    // A member that has come back may have a new IP address.
    this.isLookingUp = true
    void this.addresses.refresh(node.view.map.members).then(() => {
      this.isLookingUp = false
      this.publishMembers()
    })
  }

  /** Reports this node as down, so that drivers send their next requests elsewhere. */
  announceStop(): void {
    const { told } = this
    const own = told?.members.get(this.ownIdIn(told.view))?.address
    if (own !== undefined) this.publish({ type: 'STATUS_CHANGE', change: 'DOWN', ...own })
  }

  private haveMembersChanged(): boolean {
    const { view } = this.node
    const told = this.told!
    if (view.membersEpoch !== told.view.membersEpoch) return true
    if (view !== told.view && !hasSameRing(view.map, told.view.map, this.kind)) return true
    told.view = view
    return view.everyone.some((seat) => this.wereLive[seat] !== view.isLive(seat))
  }

  private publishMembers(): void {
    const { told, node } = this
    if (told === undefined || node.isStopping) return
    const { view } = node
    const members = this.noteMembers(view)
    const events = memberEvents(told.members, members, this.kind)
    const own = members.get(this.ownIdIn(view))?.address
    if (own !== undefined && !hasSameRing(view.map, told.view.map, this.kind)) {
      events.push({ type: 'TOPOLOGY_CHANGE', change: 'MOVED_NODE', ...own })
    }
    Object.assign(told, { view, members })
    for (const event of events) this.publish(event)
  }

  private noteMembers(view: ClusterView): Map<string, MemberState> {
    this.wereLive = view.map.seats.map((_, seat) => view.isLive(seat))
    return new Map(
      this.addresses
        .locate(hostsOf(view, this.kind))
        .map(([{ id, isLive }, address]) => [id, { address, isLive }]),
    )
  }

  private ownIdIn(view: ClusterView): string {
    return hostAt(view, view.ownIndex, this.kind).id
  }

  private publish(event: CqlEvent): void {
    for (const [receiver, { version, types }] of this.subscriptions) {
      if (types.has(event.type)) receiver.send(encodeEvent(version, event))
    }
  }
}

/** Returns the events that lead from one state of the members to the next. Pure. */
export function memberEvents(
  before: ReadonlyMap<string, MemberState>,
  after: ReadonlyMap<string, MemberState>,
  kind: HostKind = 'machines',
): CqlEvent[] {
  const isAt = ({ address }: MemberState, { ip, port }: MemberAddress) =>
    address.ip.equals(ip) && address.port === port
  const events: CqlEvent[] = []
  for (const [id, { address }] of before) {
    const now = after.get(id)
    if (now !== undefined && isAt(now, address)) continue
    events.push({ type: 'TOPOLOGY_CHANGE', change: 'REMOVED_NODE', ...address })
  }
  for (const [id, { address, isLive }] of after) {
    const earlier = before.get(id)
    const isNew = earlier === undefined || !isAt(earlier, address)
    if (isNew) events.push({ type: 'TOPOLOGY_CHANGE', change: 'NEW_NODE', ...address })
    if (isLive === (!isNew && earlier.isLive)) continue
    // gocql ignores the port, and would stop using a healthy node with the same IP address.
    const sharing = [...after.values()].filter((each) => each.address.ip.equals(address.ip))
    if (!isLive && sharing.length > 1 && kind === 'machines') continue
    events.push({ type: 'STATUS_CHANGE', change: isLive ? 'UP' : 'DOWN', ...address })
  }
  return events
}
