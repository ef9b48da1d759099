import { type ClusterView, partitionsFrom, type RepairCutoffs } from '@cassiopeia/kv'
import { keyspaceNumber } from '@cassiopeia/protocol'
import { PROOF_BYTES, type Prepared } from './cut-peer'

/**
 * Finds the oldest proof of each keyspace. A partition's proof is a stamp: repair has shown that
 * all replicas have the newest cells up to that stamp, and can receive no older ones. Pure.
 *
 * A proof that one replica knows holds for all replicas, in every datacenter. So a write that only
 * one datacenter has acknowledged stays above the proof until the others have it too.
 *
 * Nodes report a proof for each partition of keyspace 0. That would take megabytes with many
 * keyspaces, so for each other keyspace a node reports only the lowest proof of its partitions.
 */

export function ownProofs(
  view: ClusterView,
  cutoffs: Pick<RepairCutoffs, 'provenOf'>,
): [id: number, provenMs: number][] {
  return (view.map.keyspaces ?? []).map(({ id }) => {
    const held = partitionsOf(view, id).filter((at) => view.replicasOf(at).includes(view.ownIndex))
    const lowest = held.reduce((ms, at) => Math.min(ms, cutoffs.provenOf(at)), Infinity)
    return [id, held.length === 0 ? 0 : lowest]
  })
}

/** Returns the oldest proof of keyspace 0. @param prepared The nodes' reports, by seat. */
export function oldestProof(prepared: ReadonlyMap<number, Prepared>, partitions: number): number {
  let oldestMs = Number.POSITIVE_INFINITY
  for (let at = 0; at < partitions * PROOF_BYTES; at += PROOF_BYTES) {
    let provenMs = 0
    for (const { proofs } of prepared.values()) {
      provenMs = Math.max(provenMs, proofs.readUIntBE(at, PROOF_BYTES))
    }
    oldestMs = Math.min(oldestMs, provenMs)
  }
  return oldestMs
}

/** Returns the oldest proof of keyspace `id`. Ignores reports from too old or too new a map. */
export function oldestProofIn(
  id: number,
  view: ClusterView,
  prepared: ReadonlyMap<number, Prepared>,
): number {
  let oldestMs = Number.POSITIVE_INFINITY
  for (const row of new Set(partitionsOf(view, id).map((at) => view.rowOf(at)))) {
    const proofs = row.holders.map((seat) => {
      const { epoch = -1, keyspaces = [] } = prepared.get(seat) ?? {}
      const hasRow = row.version <= epoch && epoch <= view.map.epoch
      return (hasRow && keyspaces.find((each) => each[0] === id)?.[1]) || 0
    })
    oldestMs = Math.min(oldestMs, Math.max(0, ...proofs))
  }
  return oldestMs
}

export function partitionsOf({ table }: ClusterView, keyspaceId: number): number[] {
  const first = keyspaceNumber(keyspaceId) * table.partitionCount
  return partitionsFrom(first, table.partitionCount)
}
