import { decodeHeader, encodeHeader, newestListedMs, type PartitionHeader } from '@cassiopeia/cql'
import type { Task } from '@cassiopeia/kv'
import {
  BoundedMap,
  CassioError,
  ConsistencyLevel,
  cellKey,
  type StampText,
  ValueKind,
} from '@cassiopeia/protocol'
import type { ConditionRules, Inherited } from './condition-rules'
import type { ConditionParts } from './parts'

/** Where the header of a CQL partition is stored. */
export interface HeaderPlace {
  readonly key: Buffer
  /** The key as latin1. */
  readonly name: string
  /** The partition of the cluster map, which also has the rows. */
  readonly partition: number
}

/** A version of a header whose listed cells are at a quorum, or will never be anywhere. */
export interface SettledHeader {
  /** The stamp of the header's last change. */
  readonly version: StampText
  /** 0 if the CQL partition has no header. */
  readonly timestamp: bigint
  /** The fields for the next header; none if the CQL partition has no header. */
  readonly inherited: Inherited
}

/** The settled headers in memory have keys of this many bytes, with the overhead of each entry. */
const REMEMBERED_BYTES_MAX = 4 * 1024 * 1024
const ENTRY_BYTES = 200
/** The sweep may remove a header after a minute, and a wrong guess costs a Paxos round. */
const REMEMBERED_MS = 45_000
/** This time and a round's are together shorter than the life of any header. */
const ABSENCE_MS = 10_000

const { QUORUM } = ConsistencyLevel

/** Reads and replaces the headers of CQL partitions, and completes the changes that they list. */
export class HeaderStore {
  private readonly remembered = new BoundedMap<SettledHeader & { readonly untilMs: number }>({
    weightMax: REMEMBERED_BYTES_MAX,
    weigh: (_, name) => ENTRY_BYTES + name.length,
  })

  constructor(
    private readonly parts: ConditionParts,
    private readonly rules: ConditionRules,
  ) {}

  /**
   * Returns the last version that this node has seen settled. It may be outdated, but a version
   * never recurs. So if `isPresent` or `replace` confirms it later, it was the header all along.
   */
  guess({ name }: HeaderPlace): SettledHeader | undefined {
    const header = this.remembered.get(name)
    return header !== undefined && header.untilMs > this.parts.time.nowMs ? header : undefined
  }

  /** Reads the header atomically, and makes sure that a quorum has the listed cells. */
  async settle(place: HeaderPlace, deadlineMs: number): Promise<SettledHeader> {
    const { serial, local, rows, stamper } = this.parts
    const { value, changed: version } = await serial.read(place.key, deadlineMs)
    if (value === undefined) return { version, timestamp: 0n, inherited: {} }
    const header = decodeHeader(value.bytes)
    const proofMs = local.cutoffs.provenOf(place.partition)
    const isProven = newestListedMs(header) <= proofMs
    const find = (some: readonly Buffer[]) =>
      rows.readCells(
        some.map((cell) => cellKey(cell, 0)),
        QUORUM,
        deadlineMs,
      )
    let isCopied = false
    const cells = await this.rules.lacking(header, isProven, find, async (some) => {
      const copies = await find(some)
      isCopied = copies.some((copy) => copy !== undefined)
      return copies
    })
    if (cells.length > 0) {
      const written = await this.complete(place, { ...header, cells }, isProven, deadlineMs)
      isCopied ||= written === 'copied'
    }
    const copiedMs = isCopied ? stamper.hybridMs : undefined
    const inherited = this.rules.inheritedFrom(header, proofMs, copiedMs)
    return { version, timestamp: header.timestamp, inherited }
  }

  /** Checks that a version is still the header. */
  async isPresent(place: HeaderPlace, read: SettledHeader, deadlineMs: number): Promise<boolean> {
    const isUnchanged = this.rules.isUnchanged(read.version, await this.confirm(place, deadlineMs))
    if (isUnchanged) this.remember(place, read)
    else this.remembered.delete(place.name)
    return isUnchanged
  }

  /**
   * Returns the header's version, after a Paxos round. A minority may hold the header of a change
   * that has timed out, and a later round could still choose it. A round either chooses it now or
   * rules it out. Programs rely on this, as in Cassandra: after a timeout, a SERIAL read tells them
   * whether the change took effect.
   *
   * Rejected: a mere read if this node has led the last round that it knows of. Any other node may
   * have proposed a header since, and a majority can agree without having seen that header.
   */
  async confirm({ key }: HeaderPlace, deadlineMs: number): Promise<StampText> {
    const operation: Task['run'] = ({ changed }) => ({ result: changed })
    const options = { mayRepeat: true }
    return (await this.parts.serial.run(key, operation, deadlineMs, options)) as StampText
  }

  /**
   * Replaces the header if it is unchanged. If a round is refused after some replica has accepted
   * it, the next round finds the operation in the key's record, and returns its first result.
   * @returns the new version; undefined if the header had changed, so that `next` never applies.
   * @throws CassioError, whose `applied` says whether `next` may apply.
   */
  async replace(
    { key, name }: HeaderPlace,
    read: SettledHeader,
    next: PartitionHeader,
    deadlineMs: number,
  ): Promise<StampText | undefined> {
    const { serial } = this.parts
    this.remembered.delete(name)
    const value = { bytes: encodeHeader(next), kind: ValueKind.bytes, expiryMs: 0 }
    const operation: Task['run'] = ({ changed }, stamp) =>
      this.rules.isUnchanged(read.version, changed)
        ? { next: value, result: stamp }
        : { result: null }
    const result = await (serial.runImmediately(key, operation, deadlineMs) ??
      serial.run(key, operation, deadlineMs))
    if (result === null) return undefined
    if (typeof result === 'string') return result
    throw new CassioError('CASSIO_TIMEOUT', 'the outcome is no longer known', {
      applied: 'unknown',
    })
  }

  /** Writes the cells of a decided header at QUORUM, as one mutation and under their own stamps. */
  async write({ partition }: HeaderPlace, cells: readonly Buffer[], deadlineMs: number) {
    try {
      await this.parts.rows.writeStamped(cells, QUORUM, deadlineMs)
    } catch (error) {
      // Only a proof can tell now whether the cells exist.
      if ((error as CassioError).code === 'CASSIO_STAMP_OLD') this.parts.repair.markDirty(partition)
      throw error
    }
  }

  /** Call it after a round with this version, once a quorum has the version's listed cells. */
  remember({ name }: HeaderPlace, { version, timestamp, inherited }: SettledHeader): void {
    const untilMs = this.parts.time.nowMs + (timestamp === 0n ? ABSENCE_MS : REMEMBERED_MS)
    this.remembered.setNewest(name, { version, timestamp, inherited, untilMs })
  }

  /**
   * Writes the lacking cells of another leader's change; as dated ones if their stamps are too old.
   * A header that is not lasting may be given up after a proof, so its dated cells wait for one.
   */
  async complete(
    place: HeaderPlace,
    { cells, isLasting }: PartitionHeader,
    isProven: boolean,
    deadlineMs: number,
  ): Promise<'original' | 'copied'> {
    const writeDated = async () => {
      await this.parts.rows.writeAsDated(cells, undefined, QUORUM, deadlineMs)
      return 'copied' as const
    }
    if (isProven) return writeDated()
    try {
      await this.write(place, cells, deadlineMs)
      return 'original'
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_STAMP_OLD') throw error
      if (isLasting) return writeDated()
      const message =
        'an interrupted conditional write of this partition waits for a comparison of its replicas'
      const advice = 'Start all replicas of the partition, and try again.'
      throw new CassioError('CASSIO_UNAVAILABLE', message, { advice }, { cause: error })
    }
  }
}
