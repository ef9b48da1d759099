import type { Clock, Disk, Logger, Random, Timer, Timers, Tuning } from '@cassiopeia/env'
import type { HintStatus, ReplicaOutcome } from '@cassiopeia/protocol'
import type { Counters } from '../../base/common/counters'
import { HintCursor } from './hint-cursor'
import { isMemberId } from './hint-format'
import { HintLedger } from './hint-ledger'
import { HintLog, listIfExists } from './hint-log'
import { HintReplay } from './hint-replay'
import { HintWriter } from './hint-writer'
import type { HintOwner, HintSettings, Hints } from './hints'
import { HintsInFlight } from './hints-in-flight'

/** While there are hints, the service checks this often for hints to send, resend or drop. */
const TICK_MS = 250
/**
 * Hints for other datacenters may fill only this share of `hintBytesMax`, because every write
 * leaves a hint while the link to a datacenter is cut. The remaining space is kept for members in
 * this node's datacenter.
 */
const REMOTE_SHARE = 3 / 4
/**
 * Hints for other nodes may fill only this share, on disk and in memory. The rest is kept for this
 * node's own hints, because repair cannot make up for their loss: see `HintedWrites`.
 */
const OTHERS_SHARE = 7 / 8

export interface HintServicePorts {
  readonly disk: Disk
  readonly timers: Timers
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly tuning?: Tuning | undefined
}

/** The hints for one member. */
interface Member {
  readonly id: string
  readonly log: HintLog
  readonly writer: HintWriter
  readonly replay: HintReplay
}

/**
 * Opens the hints that earlier processes have left, and begins to replay them.
 *
 * Damaged files and a failing disk do not stop the service: it continues with what it can read,
 * tries the rest again from time to time, and reports what is lost. The service calls `owner` only
 * after the turn of the event loop in which the returned promise resolves.
 */
export async function openHints(
  settings: HintSettings,
  ports: HintServicePorts,
  owner: HintOwner,
  counters: Counters,
): Promise<Hints> {
  const service = new HintService(settings, ports, owner, counters)
  await service.open()
  return service
}

class HintService implements Hints {
  private readonly members = new Map<string, Member>()
  private readonly ledger: HintLedger
  private readonly tokens = new HintsInFlight()
  private ticker: Timer | undefined
  /** The directory must still be searched for members with hints. */
  private mustDiscover = true
  /** The search has failed, and the failure was logged. */
  private hasFailed = false
  private discovering: Promise<void> | undefined
  private closing: Promise<void> | undefined

  constructor(
    private readonly settings: HintSettings,
    private readonly ports: HintServicePorts,
    private readonly owner: HintOwner,
    counters: Counters,
  ) {
    const { clock, logger } = ports
    const { hintBytesMax, pendingBytesMax } = settings
    this.ledger = new HintLedger(hintBytesMax, owner, counters, clock, logger, pendingBytesMax)
  }

  get memoryBytes(): number {
    return this.ledger.pendingBytes
  }

  get bytes(): number {
    return this.ledger.bytes
  }

  async open(): Promise<void> {
    await this.discover()
    this.armTick()
    this.ports.timers.soon(() => {
      this.ledger.open()
      this.wake()
    })
  }

  keep(
    memberId: string,
    partition: number,
    cell: Buffer,
    at: number,
    rest?: readonly Buffer[],
  ): void {
    const member = this.members.get(memberId) ?? this.join(memberId)
    if (member === undefined) {
      this.ledger.onDropped(partition, 'the member id is invalid')
      return
    }
    const isCrowded = this.bytes > this.settings.hintBytesMax * REMOTE_SHARE
    if (isCrowded && this.owner.isRemote?.(memberId) === true) {
      this.ledger.onDropped(partition, 'the hints for other datacenters are at their limit')
      return
    }
    const isFull =
      this.bytes > this.settings.hintBytesMax * OTHERS_SHARE ||
      this.memoryBytes > this.ledger.pendingBytesMax * OTHERS_SHARE
    if (isFull && this.owner.isOther?.(memberId) === true) {
      this.ledger.onDropped(partition, 'the hints for other nodes are at their limit')
      return
    }
    member.writer.keep(partition, cell, at, rest)
    if (this.ticker === undefined) this.armTick()
  }

  async keepDurably(memberId: string, partition: number, cell: Buffer): Promise<boolean> {
    const writer = (this.members.get(memberId) ?? this.join(memberId))?.writer
    const kept = writer?.keepDurably(partition, cell)
    this.armTick()
    return (await kept) === true
  }

  onAnswer(token: number, outcome: ReplicaOutcome): void {
    const hint = this.tokens.take(token)
    hint?.sender.onAnswer(hint, outcome)
  }

  onPeerLost(memberId: string): void {
    this.members.get(memberId)?.replay.onPeerLost()
  }

  wake(): void {
    for (const { replay } of this.members.values()) replay.wake()
  }

  hasKeptBy(memberId: string, wallMs: number, key?: Buffer): boolean {
    const member = this.members.get(memberId)
    const oldestMs = key ? member?.replay.oldestMsOf(key) : member?.replay.oldestMs
    // The clock may have been set back since an earlier run, so its times prove nothing.
    return oldestMs !== undefined && (oldestMs <= wallMs || member!.log.hasEarlierFiles)
  }

  status(): HintStatus {
    const nowMs = this.ports.clock.wallMs()
    const peers: { address: string; bytes: number }[] = []
    let oldestMs = 0
    for (const { id, log, writer, replay } of this.members.values()) {
      const bytes = log.bytes + writer.pendingBytes
      if (bytes === 0) continue
      peers.push({ address: this.owner.addressOf(id) ?? id, bytes })
      oldestMs = Math.max(oldestMs, nowMs - (replay.oldestMs ?? nowMs))
    }
    return { bytes: this.bytes, oldestMs, peers }
  }

  close(): Promise<void> {
    this.closing ??= this.end()
    return this.closing
  }

  private async end(): Promise<void> {
    this.ticker?.cancel()
    this.ticker = undefined
    const members = [...this.members.values()]
    for (const { replay } of members) replay.close()
    await Promise.all(members.map(({ writer }) => writer.close()))
    await this.discovering
  }

  /** Never rejects. */
  private discover(): Promise<void> {
    this.discovering ??= this.scanDirectory().finally(() => {
      this.discovering = undefined
    })
    return this.discovering
  }

  private async scanDirectory(): Promise<void> {
    try {
      const names = await listIfExists(this.ports.disk, this.settings.directory)
      for (const name of names) if (!this.members.has(name)) this.join(name)
      for (const { log } of this.members.values()) await log.discover()
      this.mustDiscover = false
    } catch (error) {
      if (this.hasFailed) return
      this.hasFailed = true
      const { message: reason } = error as Error
      this.ports.logger.warn('hints cannot be read; they are looked for again', { reason })
    }
  }

  /** Sets up the hints for a member. @returns undefined if `id` cannot name a directory. */
  private join(id: string): Member | undefined {
    if (!isMemberId(id)) return undefined
    const { settings, ports, owner, ledger, tokens } = this
    const log = new HintLog(id, settings.directory, ports.disk, ledger)
    const writer = new HintWriter(log, ports, ledger, () => replay.pump())
    const cursor = new HintCursor(log, ports.disk, ledger)
    const { hintAgeMaxMs, passedMs = () => ports.clock.wallMs() } = settings
    const parts = { log, writer, cursor, tokens, ledger, owner, ports, hintAgeMaxMs, passedMs }
    const replay = new HintReplay(id, parts)
    const member: Member = { id, log, writer, replay }
    this.members.set(id, member)
    if (this.closing !== undefined) void writer.close()
    return member
  }

  private armTick(): void {
    if (this.closing !== undefined) return
    const isNeeded = this.mustDiscover || this.bytes > 0 || this.someLeftovers()
    if (isNeeded) this.ticker ??= this.ports.timers.after(TICK_MS, () => this.tick())
  }

  private tick(): void {
    this.ticker = undefined
    if (this.mustDiscover) void this.discover()
    for (const { log, replay } of this.members.values()) {
      log.retryRemovals()
      replay.tick()
    }
    this.armTick()
  }

  private someLeftovers(): boolean {
    for (const { log } of this.members.values()) if (log.hasLeftovers) return true
    return false
  }
}
