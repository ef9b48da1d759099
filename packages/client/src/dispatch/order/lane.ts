import { type Scheduled, UNSCHEDULED } from '../deadline-queue'

/** A place in a lane for updates, which need a read and a write with no other write between. */
export class Hold {
  /** Whether further updates may share this place: its updates have not begun. */
  isOpen = true
  grant!: () => void
  readonly granted = new Promise<void>((resolve) => {
    this.grant = resolve
  })

  constructor(readonly release: () => void) {}
}

/** Marks the requests of an update that has had its place and given it up. They do not wait. */
export const GIVEN_UP = new Hold(() => {})

/** Marks the reads of a transaction, which do not wait for claims. */
export const CLAIMED = new Hold(() => {})

/** A transaction that makes later writes of its keys wait. */
export interface Claimant {
  readonly laneIds: Set<number>
  /** Since when its function runs or awaits something other than its reads; otherwise infinite. */
  readonly busySinceMs: number
}

/** The most atomic calls in one chain: half of what a node accepts on a connection. */
export const CHAIN_MAX = 128

/** The calls on one key. */
export class KeyLane<Operation, Attempt> implements Scheduled {
  wakeMs = UNSCHEDULED.wakeMs
  index = UNSCHEDULED.index
  /** The writes that have begun and not ended. */
  readonly running = new Set<Operation>()
  readonly queue: (Operation | Hold)[] = []
  holder: Hold | undefined
  lastHold: Hold | undefined
  /** The attempts of failed writes that a node may still carry out. */
  strays: Attempt[] = []
  /** Writes carry a floor until this time. `floorMs` is 0 until the first of them is sent. */
  floorUntilMs = 0
  floorMs = 0
  /** Whether a plain write with an unknown outcome may have a stamp above the key's. */
  needsBarrier = false
  /** Limits the next chain to twice the calls that the last chain got through. */
  chainMax = CHAIN_MAX
  readonly claimants = new Set<Claimant>()
  /** The calls that wait for the claimants, and since when. They then join `queue`. */
  readonly parked: (Operation | Hold)[] = []
  parkedSinceMs = 0

  constructor(readonly id: number) {}
}
