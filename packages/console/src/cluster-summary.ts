import type { MemberStatus, NodeStatus } from '@cassiopeia/protocol'
import { formatSpan, plural } from './format'

export interface Summary {
  readonly tone: 'good' | 'warn' | 'bad'
  readonly title: string
  /** What this means for requests, if it is not obvious. */
  readonly detail?: string
}

/** Describes the cluster's state in a sentence or two, as the answering node sees it. Pure. */
export function summarise(status: NodeStatus): Summary {
  const { members, missing, move, replicationFactor } = status
  if (members.length === 0) {
    const detail =
      missing.length === 0
        ? 'The nodes are agreeing on the cluster map.'
        : `This node has not heard from ${missing.join(', ')}.`
    return { tone: 'warn', title: 'The cluster has not formed yet', detail }
  }
  const lost = members.filter(({ state }) => state !== 'alive')
  if (lost.length > 0) {
    const replicas = Math.min(replicationFactor, members.length)
    const keepsMajority = lost.length <= Math.floor((replicas - 1) / 2)
    return {
      tone: keepsMajority ? 'warn' : 'bad',
      title: `${lost.length} of ${plural(members.length, 'node')} ${lost.length === 1 ? 'does' : 'do'} not answer`,
      detail: keepsMajority
        ? 'Each key still has a majority of its replicas: reads and writes at QUORUM still work.'
        : 'Keys may lack a majority of their replicas: reads and writes at QUORUM then fail.',
    }
  }
  const all = members.length === 1 ? 'The only node is up' : `All ${members.length} nodes are up`
  if (status.restore !== undefined) {
    const percent = Math.floor(status.restore.done * 100)
    const detail = `A restore is at ${percent}%: the data is incomplete until it has ended.`
    return { tone: 'warn', title: all, detail }
  }
  const late = (status.backups ?? []).filter(({ isLate }) => isLate).map(({ to }) => to)
  if (late.length > 0) {
    return { tone: 'warn', title: all, detail: `Backups to ${late.join(' and ')} are late.` }
  }
  if (move === null || move === undefined) return { tone: 'good', title: all }
  return { tone: 'good', title: all, detail: 'Data is moving between them.' }
}

/**
 * The part of all keys that a member holds, from 0 to 1, as `cassio members` shows it. The shares
 * of all members add up to the replication factor. Pure.
 */
export function shareOf(
  { partitions }: Pick<MemberStatus, 'partitions'>,
  { partitionBits }: Pick<NodeStatus, 'partitionBits'>,
): number {
  return partitions / 2 ** partitionBits
}

/** The age of the newest backup in any repository. Pure. */
export function lastBackupOf({ backups = [] }: Pick<NodeStatus, 'backups'>): string {
  const agesMs = backups.flatMap(({ ageMs }) => ageMs ?? [])
  return agesMs.length === 0 ? 'None' : `${formatSpan(Math.min(...agesMs))} ago`
}

export function stateOf({ state, role, readOnly }: MemberStatus): string {
  if (state === 'suspected') return 'Does not answer'
  if (state === 'unknown') return 'Has never answered'
  if (role === 'joined') return 'Up, without data yet'
  if (role === 'draining') return 'Up, handing over its data'
  return readOnly === true ? 'Up, read-only' : 'Up'
}
