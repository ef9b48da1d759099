import type { HintStatus, ReplicaOutcome } from '@cassiopeia/protocol'

/**
 * Hinted handoff. Hints are writes that a replica has missed. Their coordinator stores them until
 * the replica is back, so that the replica catches up within seconds. Hints guarantee nothing: if
 * one is lost, repair copies the write later. A hint never counts as an acknowledgement. Only the
 * hints that a node addresses to itself differ in both respects: see `HintedWrites`.
 *
 * `hint-service.ts` implements this interface. For each member it has:
 * - a `HintLog`, which lists the member's files (`hint-format.ts` defines their bytes);
 * - a `HintWriter`, which collects hints in a `GatheredBatch` and appends them to a file;
 * - a `HintCursor`, which goes through the files in order, each with a `HintFileReader`;
 * - a `HintReplay`, which sends the hints through `HintTransport`.
 *
 * One `HintLedger` limits the bytes of all hints. The replicas of another datacenter can share one
 * hint. Such hints are stored as if the datacenter were a member: see `missed-writes.ts`.
 */
export interface Hints {
  /** Bytes of hints for all members, in memory and in files. */
  readonly bytes: number
  /** The part of `bytes` that is not yet in files. */
  readonly memoryBytes: number

  /**
   * Stores a copy of a well-formed cell for a member. If a limit is reached or the disk fails, the
   * hint is dropped, and `HintOwner.onHintDropped` is called, perhaps before this returns. Never
   * throws, and never waits.
   *
   * After some milliseconds a hint survives the end of the process. After about a second it also
   * survives a power cut. Hints that are lost in a crash are not reported.
   *
   * @param rest The other cells of a CQL mutation. All are kept and replayed together, or none.
   */
  keep(
    memberId: string,
    partition: number,
    cell: Buffer,
    at: number,
    rest?: readonly Buffer[],
  ): void

  /** Like `keep`, but waits for the disk. @returns whether the hint is durable. Never rejects. */
  keepDurably(memberId: string, partition: number, cell: Buffer): Promise<boolean>

  /** Handles the answer to the hint that was sent with `token`. Late answers are ignored. */
  onAnswer(token: number, outcome: ReplicaOutcome): void

  /** The connection to the member was lost, so answers to hints in flight will not arrive. */
  onPeerLost(memberId: string): void

  /** Tries to send hints now. Call it when a member may be back, or can accept more. */
  wake(): void

  /**
   * Whether the member may have an unsettled hint of an earlier run, or from up to this time.
   * @param key If given, hints that are known to be for other keys do not count.
   */
  hasKeptBy(memberId: string, wallMs: number, key?: Buffer): boolean

  status(): HintStatus

  /**
   * Makes all hints in memory durable, and closes the files. May be called twice, and never
   * rejects. Later hints are dropped and reported.
   */
  close(): Promise<void>
}

/**
 * What the hint service needs of its node. The methods are called from the event loop and must
 * return quickly. `onHintDropped` is called once for each dropped hint.
 */
export interface HintOwner {
  /** Whether the member is likely to answer. Called often. */
  isLive(memberId: string): boolean
  /** Whether the member is in another datacenter. Default: false. */
  isRemote?(memberId: string): boolean
  /** Whether the member is known not to be this node. If absent, no member is special. */
  isOther?(memberId: string): boolean
  /** Whether this node's disk is full except for its reserve, which is only for own hints. */
  readonly isDiskFull: boolean
  /** HOST:PORT, for `status`; undefined if the member is unknown. */
  addressOf(memberId: string): string | undefined
  /**
   * Sends a hint. Its bytes are copied. @param token Below 2^31; returned with `onAnswer`.
   * @param rest Further cells, which the member must store atomically with the first.
   * @returns false if the member cannot accept it now. Call `wake` when it can.
   */
  sendHint(
    memberId: string,
    token: number,
    cell: Buffer,
    at: number,
    partition: number,
    rest: readonly Buffer[],
  ): boolean
  /** A hint was dropped, so the partition's replicas differ until repair compares them. */
  onHintDropped(partition: number): void
  /** Like `onHintDropped`, for damaged or unreadable files: any partition may be affected. */
  onHintsLost(): void
}

export interface HintSettings {
  /** The directory for hints. It is created with the first hint. */
  readonly directory: string
  /** The most bytes of hints for all members; 0 disables hints. */
  readonly hintBytesMax: number
  /** The most bytes of hints that wait in memory for the disk. Default 32 MiB. */
  readonly pendingBytesMax?: number
  /** Older hints for other nodes are dropped. By the wall clock, as hints outlive the process. */
  readonly hintAgeMaxMs: number
  /**
   * Returns the time by which ages are measured. It must be a time that has certainly passed, so
   * that a clock that is ahead does not make hints expire. Default: the wall clock.
   */
  readonly passedMs?: () => number
}
