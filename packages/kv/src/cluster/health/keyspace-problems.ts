import type { ClusterMap, Keyspace } from '@cassiopeia/protocol'
import { factorIn, machinesIn, sitesOf } from '../members/plan/replications'
import type { Finding } from './own-problems'

/**
 * Finds keyspaces that have lost the replicas of a whole datacenter, and could get them back. The
 * replicas could go to another datacenter that now holds data, or to the same one once it has
 * enough nodes. If neither is possible, an operator can do nothing, so nothing is reported. Pure.
 */
export function findKeyspaceProblems(map: ClusterMap): readonly Finding[] {
  const cases = (map.keyspaces ?? []).flatMap((keyspace) => describeLack(map, keyspace) ?? [])
  if (cases.length === 0) return []
  const message = cases.map((each) => each.message).join('; ')
  const advice = cases.map((each) => each.advice).join(' ')
  return [{ kind: 'lost-replicas', node: '', message, advice }]
}

function describeLack(
  map: ClusterMap,
  keyspace: Keyspace,
): Pick<Finding, 'message' | 'advice'> | undefined {
  const { name, lostReplicas, isDropped } = keyspace
  if (lostReplicas === undefined || isDropped) return undefined
  const command = `cassio keyspace ${name} --rf`
  const present = lostReplicas.map(
    ({ datacenter }) => `${datacenter}=${factorIn(keyspace, datacenter)}`,
  )
  const keep = `To leave it as it is: ${command} ${present.join(',')}.`
  const short = lostReplicas.find(({ datacenter }) => factorIn(keyspace, datacenter) > 0)
  if (short !== undefined) {
    const { datacenter, factor } = short
    const count = `${factorIn(keyspace, datacenter)} of its ${factor} replicas`
    const message = `keyspace ${name} has only ${count} in ${datacenter} back`
    return { message, advice: `Add nodes to ${datacenter}, and ${name} gets the others. ${keep}` }
  }
  const site = sitesOf(map).find((each) => factorIn(keyspace, each) === 0)
  if (site === undefined) return undefined
  const lost = lostReplicas.map(({ datacenter }) => datacenter).join(', ')
  const factor = Math.min(lostReplicas[0]!.factor, machinesIn(map.members, site).length)
  return {
    message: `keyspace ${name} has lost its replicas in ${lost}, and has none in ${site}`,
    advice: `Type: ${command} ${site}=${factor}. ${keep}`,
  }
}
