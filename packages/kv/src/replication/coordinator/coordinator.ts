import type { CassioError } from '@cassiopeia/protocol'
import { ReplicaAnswer, ReplicaOutcome, readUint32 } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { LocalReplica } from '../replica/local-replica'
import type { PartitionAccess } from '../replica/slice'
import { RequestGate } from './admission/request-gate'
import { Coordination, type CoordinationOptions, type CoordinationPorts } from './coordination'
import { HintedWrites } from './hinted-writes'
import { MutationCoordinator } from './mutation-coordinator'
import {
  MutationOperation,
  type Operation,
  ReadOperation,
  SliceOperation,
  WriteOperation,
} from './operation'
import type { SerialWrites } from './plain-operations'
import { ReadCoordinator } from './read-coordinator'
import { SliceCoordinator } from './slice-coordinator'
import { SlicesAtHand } from './slices-at-hand'
import { WriteCoordinator } from './write-coordinator'

/**
 * Coordinates plain (not atomic) requests: sends each to the key's replicas, and answers the client
 * once the consistency level is met. This class routes the replicas' answers to its parts:
 *
 * - `WriteCoordinator` and `ReadCoordinator` serve one key. Each does the I/O around a pure core
 *   that decides. Read `write-core.ts` and `read-core.ts` first.
 * - `MutationCoordinator` writes, and `SliceCoordinator` reads, several cells of one partition.
 * - `Coordination` holds what they share: the operations in flight and their deadlines.
 * - `HintedWrites` keeps writes at ONE until a majority has them; requests at ALL wait for that.
 * - `RequestGate` makes new requests wait while the node is overloaded.
 */
export class Coordinator {
  /** Only for the core. Layers use the members of this class and of `NodeContext`. */
  readonly shared: Coordination
  readonly writes: WriteCoordinator
  readonly reads: ReadCoordinator
  readonly hinted: HintedWrites
  readonly gate: RequestGate
  readonly partitions: PartitionAccess
  readonly slicesAtHand: SlicesAtHand
  private readonly mutations: MutationCoordinator
  private readonly slices: SliceCoordinator

  constructor(
    store: CellStore,
    local: LocalReplica,
    stamper: Stamper,
    counters: Counters,
    options: CoordinationOptions,
    ports: CoordinationPorts,
  ) {
    this.shared = new Coordination(
      store,
      local,
      stamper,
      counters,
      options,
      ports,
      (operation) => {
        if (operation instanceof WriteOperation) this.writes.onDue(operation)
        else if (operation instanceof ReadOperation) this.reads.onDue(operation)
        else if (operation instanceof SliceOperation) this.slices.onDue(operation)
        else this.mutations.onDue(operation as MutationOperation)
      },
      (write) => {
        if (write instanceof WriteOperation) this.writes.onClosing(write)
        else this.mutations.settle(write)
      },
    )
    this.reads = new ReadCoordinator(this.shared)
    this.hinted = new HintedWrites(this.shared, this.reads, (write) => this.writes.onClosing(write))
    this.writes = new WriteCoordinator(this.shared, this.reads, this.hinted)
    this.mutations = new MutationCoordinator(this.shared)
    this.slices = new SliceCoordinator(this.shared)
    this.slicesAtHand = new SlicesAtHand(this.shared)
    this.partitions = {
      slice: (...request) => this.slices.slice(...request),
      mutate: (...request) => this.mutations.mutate(...request),
    }
    const { times, operations } = this.shared
    // The load that the gate limits. Slices and mutations are subtracted because they are parts of
    // larger requests, which `times.inProgress` counts.
    const inProgress = () =>
      operations.size -
      operations.partitionOperations -
      this.writes.lingering -
      this.shared.stalled -
      this.shared.background +
      Math.max(0, times.inProgress - (this.shared.serial?.home?.waiting ?? 0))
    const hasStalledPeers = () => this.shared.view?.hasStalledPeers === true
    this.gate = new RequestGate(inProgress, counters, options, ports, hasStalledPeers)
    times.onAnswered = (...answers) => this.gate.onAnswered(...answers)
  }

  /** Requests in flight, including those that wait at the gate. */
  get size(): number {
    return this.shared.operations.size + this.gate.waiting
  }

  /** Requests in flight that have not been answered. */
  get unanswered(): number {
    return this.size - this.writes.lingering - this.mutations.lingering
  }

  /** How many slices and mutations are in flight. */
  get partitionOperations(): number {
    return this.shared.operations.partitionOperations
  }

  /** Decides where atomic operations run. Undefined unless the cluster has datacenters. */
  get home(): NonNullable<Coordination['serial']>['home'] | undefined {
    return this.shared.serial?.home
  }

  /** The error for a write, if this node cannot give out a stamp now. */
  stampRefusal(): CassioError | undefined {
    return this.shared.stampRefusal()
  }

  /** The error for an operation that has too few live replicas. */
  unavailable(operation: Parameters<Coordination['unavailable']>[0]): CassioError {
    return this.shared.unavailable(operation)
  }

  /** Whether this node's replica knows that a CQL table was dropped or replaced. */
  isTableRetired(tableNumber: number): boolean {
    return this.shared.local.retiredTables.isRetired?.(tableNumber) === true
  }

  /** Switches to a new cluster map. Requests whose replicas have changed start again. */
  setView(view: ClusterView): void {
    const { shared } = this
    const { epoch } = shared.keyspaces
    shared.view = view
    shared.keyspaces.setMap(view.map)
    shared.operations.forEach((operation) => {
      operation.view = view
      if (view.rowOf(operation.partition).version === operation.row.version) {
        if (operation instanceof SliceOperation) this.slices.onSameReplicas(operation)
        else if (operation instanceof MutationOperation) this.mutations.onSameReplicas(operation)
      } else if (operation instanceof ReadOperation) this.reads.replan(operation, epoch)
      else if (operation instanceof SliceOperation) this.slices.replan(operation)
      else if (operation instanceof MutationOperation) this.mutations.replan(operation)
      else if (!(operation as WriteOperation).acknowledged) {
        this.writes.replan(operation as WriteOperation, epoch)
      }
    })
  }

  setSerial(serial: SerialWrites): void {
    this.shared.serial = serial
    serial.awaitHints = (key, deadlineMs, asked) => this.hinted.awaitAll(key, deadlineMs, asked)
  }

  setHints(hints: Coordination['hints']): void {
    this.shared.hints = hints
  }

  /**
   * Handles a WRITE_ACK message from the peer whose index in the cluster map is `member`.
   * @returns false if no operation waits for it.
   */
  onWriteAck(member: number, buffer: Buffer, from: number, to: number): boolean {
    const operation = this.findAnswered(buffer, from, to)
    if (operation === undefined) return false
    if (operation instanceof WriteOperation) this.writes.onAck(operation, member, buffer, from, to)
    else if (operation instanceof MutationOperation) {
      this.mutations.onAck(operation, member, buffer, from)
    } else if (operation instanceof SliceOperation) {
      this.slices.onAck(operation, member, buffer, from, to)
    } else this.reads.repairs.onAck(operation as ReadOperation, member, buffer, from)
    return true
  }

  /**
   * Handles a WRITE_ACK that was relayed from another datacenter. The replica `seat` has answered,
   * and the member `receiver` has relayed both the write and this answer. Both numbers are indexes
   * in the cluster map. The answer never counts for `receiver`, whose own write may have failed.
   */
  onRelayedAck(receiver: number, seat: number, buffer: Buffer, from: number, to: number): void {
    if (buffer[from + ReplicaAnswer.outcome] !== ReplicaOutcome.lost) {
      this.onWriteAck(seat, buffer, from, to)
      return
    }
    const write = this.findAnswered(buffer, from, to)
    const replica = write?.replicaOf(seat) ?? -1
    if (replica < 0) return
    if (write instanceof WriteOperation) this.writes.onUnforwarded(write, receiver, replica)
    else if (write instanceof MutationOperation) {
      this.mutations.onUnforwarded(write, receiver, replica)
    }
  }

  /** Handles a READ_ACK message from the peer whose index in the cluster map is `member`. */
  onReadAck(member: number, buffer: Buffer, from: number, to: number): void {
    if (to - from < ReplicaAnswer.rest) return
    this.shared.view?.peers[member]?.onAnswer(readUint32(buffer, from + ReplicaAnswer.sequence))
    const operation = this.findAnswered(buffer, from, to)
    if (operation instanceof ReadOperation) this.reads.onAck(operation, member, buffer, from, to)
    else if (operation instanceof SliceOperation) {
      this.slices.onAck(operation, member, buffer, from, to)
    }
  }

  /**
   * Called when the connection to a member is lost. The answers that it still owed will not come.
   */
  onPeerLost(member: number): void {
    this.shared.operations.forEach((operation) => {
      if (operation instanceof WriteOperation) this.writes.onLost(operation, member)
      else if (operation instanceof ReadOperation) this.reads.onLost(operation, member)
      else if (operation instanceof SliceOperation) this.slices.onLost(operation, member)
      else this.mutations.onLost(operation as MutationOperation, member)
    })
  }

  close(): void {
    this.shared.close()
    this.gate.close()
  }

  private findAnswered(buffer: Buffer, from: number, to: number): Operation | undefined {
    if (to - from < ReplicaAnswer.rest) return undefined
    const slot = readUint32(buffer, from + ReplicaAnswer.slot)
    const sequence = readUint32(buffer, from + ReplicaAnswer.sequence)
    return this.shared.operations.find(slot, sequence)
  }
}
