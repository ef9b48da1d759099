import { fieldsOf } from '@cassiopeia/kv'
import { type HoldEnd, pack, type RepositoryRecord, unpack } from '@cassiopeia/protocol'
import type { Held } from './cut-peer'

/**
 * Decides whether a backup may be an increment, which has only the changes since the previous
 * backup. Each backup is read from a *cut*, a snapshot of all nodes at one moment. Pure.
 *
 * A *proof* is a stamp up to which repair has shown that all replicas of a partition agree. Let *P*
 * be the oldest of the partitions' proofs at the previous cut. An increment has the cells with
 * stamps above *P*. That suffices: the previous cut had each key's newest cell up to *P*, or a
 * later cell, and no other cell this old can still arrive. The time of the previous cut could not
 * replace *P*, because writes with earlier stamps were in flight, and clocks differ.
 *
 * The increment must also find each tombstone above *P*. A *hold* is an entry in the cluster map
 * that keeps all tombstones above a time, the hold's *limit*. So all nodes of the cut must still
 * have the hold that they had at the previous cut, with a limit that is not above *P*. A limit only
 * rises. A hold is identified by the epoch in which it began, so an ended hold never comes back.
 *
 * All disks may have been restored from copies. The cluster then has the same id and holds, but the
 * previous backup is not part of its past. So the map must show traces of that backup.
 *
 * Whether the cut is an increment depends only on keyspace 0, the default keyspace. Each other
 * keyspace has its own *P*. If a keyspace has no *P*, or its *P* is below the limit, the increment
 * has all cells of the keyspace, and readers ignore that keyspace in earlier backups. That covers
 * keyspaces that are new, or were dropped for a while.
 */

/** The base of the next increment. Clients save it as opaque bytes. */
export interface IncrementBase {
  readonly clusterId: string
  readonly takenAtMs: number
  /** *P* of keyspace 0: the next increment has the cells above this time. */
  readonly sinceMs: number
  /** The epoch in which the repository's hold began; 0 if there was none. */
  readonly holdEpoch: number
  /** *P* of the other keyspaces. Absent if there are none. */
  readonly keyspaces?: Proofs
}

type Proofs = readonly (readonly [id: number, provenMs: number])[]

export interface IncrementFacts {
  readonly clusterId: string
  readonly takenAtMs: number
  /** The oldest proof of keyspace 0, as known before the nodes took their snapshots. */
  readonly provenMs: number
  /** The same for the other keyspaces that are not dropped. */
  readonly keyspaces: Proofs
  /** The hold for this backup repository, as each node of the cut has reported it. */
  readonly holds: readonly Held['tombstones'][]
  /** Why the repository's last hold ended. */
  readonly lastEnd: HoldEnd | undefined
  /** What the programs that run this repository's backups have reported. */
  readonly reported: RepositoryRecord | undefined
}

export interface IncrementPlan {
  /** Undefined for a full cut. */
  readonly base: IncrementBase | undefined
  readonly fullBecause: string | undefined
  readonly next: IncrementBase
  /** *P* by keyspace id, for the other keyspaces of which the cut needs only the changes. */
  readonly aboveMs: ReadonlyMap<number, number>
  /** The hold's limit may rise to this time, whether or not this cut is saved. */
  readonly releasedMs: number
}

const ENDS: Readonly<Record<HoldEnd, string>> = {
  lapse: 'the cluster keeps its deletes for a day, and the previous backup is older',
  loss: 'the cluster has lost data since the previous backup',
  disk: 'a disk was nearly full, so the cluster has not kept its deletes',
}

/** The reason for a full backup if *P* is 0. An increment would have every cell anyway. */
const UNPROVEN =
  'the replicas had not all been compared at the previous backup; ' +
  'if this repeats, start all nodes and run cassio repair'

/** @param since The encoded base, if the client asks for an increment. */
export function planIncrement(since: Buffer | undefined, facts: IncrementFacts): IncrementPlan {
  const { clusterId, takenAtMs, provenMs, holds } = facts
  const isHeld = holds.every((hold) => hold !== null && hold.epoch === holds[0]!.epoch)
  const holdEpoch = isHeld ? holds[0]!.epoch : 0
  const limitMs = isHeld ? Math.max(...holds.map((hold) => hold!.sinceMs)) : 0
  const given = since && decodeBase(since)
  const fullBecause = since && whyFull(given, holdEpoch, limitMs, facts)
  const base = fullBecause === undefined ? given : undefined
  // Earlier proofs stay true, also if the only node that knew them has left.
  const sinceMs = Math.max(provenMs, limitMs, base?.sinceMs ?? 0)
  const isKept = (ms: number) => ms > 0 && ms >= limitMs
  const earlier = new Map(base?.keyspaces)
  const keyspaces = facts.keyspaces.map(
    ([id, ms]) => [id, Math.max(ms, earlier.get(id) ?? 0)] as const,
  )
  const aboveMs = new Map(
    keyspaces.map(([id]) => [id, earlier.get(id) ?? 0] as const).filter(([, ms]) => isKept(ms)),
  )
  // If a keyspace's proof is below the limit, the limit cannot rise until that proof catches up.
  const needed = [...aboveMs.values(), ...keyspaces.map(([, ms]) => ms).filter((ms) => ms > 0)]
  const releasedMs = Math.min(base?.sinceMs ?? sinceMs, ...needed)
  const others = keyspaces.length > 0 && { keyspaces }
  const next = { clusterId, takenAtMs, sinceMs, holdEpoch, ...others }
  return { base, fullBecause, next, aboveMs, releasedMs }
}

function whyFull(
  base: IncrementBase | undefined,
  holdEpoch: number,
  limitMs: number,
  { clusterId, lastEnd, reported }: IncrementFacts,
): string | undefined {
  if (base?.clusterId !== clusterId) return 'the previous backup is not of this cluster'
  if (base.holdEpoch === 0) return 'the cluster could not keep its deletes for this repository'
  if (base.holdEpoch !== holdEpoch) return ENDS[lastEnd ?? 'lapse']
  if (base.sinceMs < limitMs) return 'the cluster keeps its deletes only since a later backup'
  if (base.sinceMs === 0) return UNPROVEN
  // A backup leaves traces: a full backup raises the limit above 0, and each save is reported.
  const isUnreported = reported !== undefined && (reported.takenAtMs ?? 0) < base.takenAtMs
  if (limitMs === 0 || isUnreported) return 'the cluster has no record of the previous backup'
  return undefined
}

export function encodeBase(base: IncrementBase): Buffer {
  return pack(base)
}

function decodeBase(bytes: Buffer): IncrementBase | undefined {
  try {
    const base = fieldsOf<IncrementBase>(unpack(bytes))
    const numbers = [base.takenAtMs, base.sinceMs, base.holdEpoch, ...(base.keyspaces ?? []).flat()]
    const isValid = numbers.every((each) => Number.isSafeInteger(each) && each! >= 0)
    return isValid ? (base as IncrementBase) : undefined
  } catch {
    return undefined
  }
}
