import { invariant } from '@cassiopeia/protocol'
import {
  MutationOperation,
  type Operation,
  ReadOperation,
  SliceOperation,
  serialOf,
  slotOf,
  WriteOperation,
} from './operation'

/**
 * The operations in flight, by slot. The slots and objects of finished operations are used again.
 */
export class OperationTable {
  private readonly slots: Operation[] = []
  private readonly freeWrites: WriteOperation[] = []
  private readonly freeReads: ReadOperation[] = []
  private readonly freeSlices: SliceOperation[] = []
  private readonly freeMutations: MutationOperation[] = []
  private lastSerial = 0
  size = 0
  /** How many operations in flight read (slice) or write (mutation) several cells together. */
  partitionOperations = 0

  /** Returns the next sequence number. It is never 0, and repeats only after 2³² - 1 calls. */
  nextSequence(): number {
    this.lastSerial = (this.lastSerial + 1) >>> 0 || 1
    return this.lastSerial
  }

  takeWrite(): WriteOperation {
    const operation = this.freeWrites.pop() ?? this.grow((slot) => new WriteOperation(slot))
    return this.occupy(operation)
  }

  takeRead(): ReadOperation {
    const operation = this.freeReads.pop() ?? this.grow((slot) => new ReadOperation(slot))
    return this.occupy(operation)
  }

  takeSlice(): SliceOperation {
    this.partitionOperations += 1
    return this.occupy(this.freeSlices.pop() ?? this.grow((slot) => new SliceOperation(slot)))
  }

  takeMutation(): MutationOperation {
    this.partitionOperations += 1
    return this.occupy(this.freeMutations.pop() ?? this.grow((slot) => new MutationOperation(slot)))
  }

  release(operation: Operation): void {
    invariant(operation.serial !== 0, 'an operation ends once')
    operation.serial = 0
    operation.sequence = 0
    this.size -= 1
    if (operation instanceof WriteOperation) {
      operation.clear()
      this.freeWrites.push(operation)
    } else if (operation instanceof ReadOperation) this.freeReads.push(operation)
    else this.releasePartition(operation as SliceOperation | MutationOperation)
  }

  private releasePartition(operation: SliceOperation | MutationOperation): void {
    this.partitionOperations -= 1
    operation.clear()
    if (operation instanceof SliceOperation) this.freeSlices.push(operation)
    else this.freeMutations.push(operation)
  }

  /** Returns the operation that an answer belongs to. Undefined if the answer is late. */
  find(slot: number, sequence: number): Operation | undefined {
    const operation = this.slots[slot]
    return operation !== undefined && operation.sequence === sequence && sequence !== 0
      ? operation
      : undefined
  }

  at(slot: number): Operation {
    const operation = this.slots[slot]!
    invariant(operation.serial !== 0, 'only operations in flight come due')
    return operation
  }

  /** Returns the operation for a ticket, which packs a slot and a serial; undefined if it ended. */
  findByTicket(ticket: number): Operation | undefined {
    const operation = this.slots[slotOf(ticket)]
    return operation !== undefined && operation.serial === serialOf(ticket) ? operation : undefined
  }

  /** Visits every operation in flight. The visitor may end the operation that it is called with. */
  forEach(visit: (operation: Operation) => void): void {
    for (const operation of this.slots) if (operation.serial !== 0) visit(operation)
  }

  private occupy<T extends Operation>(operation: T): T {
    invariant(operation.serial === 0, 'a slot holds one operation')
    operation.serial = this.nextSequence()
    operation.sequence = operation.serial
    this.size += 1
    return operation
  }

  private grow<T extends Operation>(make: (slot: number) => T): T {
    const operation = make(this.slots.length)
    this.slots.push(operation)
    return operation
  }
}
