import {
  type ClusterMap,
  describeScheme,
  homeOf,
  isSameScheme,
  type Keyspace,
  keyspaceNumber,
  type Scheme,
} from '@cassiopeia/protocol'
import type { Losses } from './losses'
import type { Replicas } from './plan-schemes'
import { datacentersOf } from './replications'

/** Returns notes for the operator about how a change affects or skips non-default keyspaces. */
export function keyspaceNotes(map: ClusterMap, goal: Replicas, { gone }: Losses): string[] {
  const { scheme = [], keyspaces = [] } = goal
  const added = datacentersOf(scheme).filter((name) => !hasReplicas(map.scheme, name))
  const [oldHome, newHome] = [homeOf(map.scheme ?? []).join(), homeOf(scheme).join()]
  return keyspaces.flatMap((keyspace) => {
    const { name, id, scheme: own, isDropped } = keyspace
    if (own === undefined || isDropped) return []
    const former = map.keyspaces!.find((each) => each.id === id)!
    const isEmptied = gone.get(keyspaceNumber(id)) === 2 ** map.partitionBits
    const verb = isEmptied ? 'starts again empty, with' : 'gets'
    const lacking = added.filter((datacenter) => !hasReplicas(own, datacenter))
    const keepsHome = scheme.length > 0 && homeOf(own).join() === oldHome && oldHome !== newHome
    const change = `cassio keyspace ${name}`
    const changed = `keyspace ${name} ${verb} ${describeScheme(own)}${onReturn(former, own)}`
    return [
      ...(isSameScheme(former.scheme, own) ? [] : [changed]),
      ...lacking.map(
        (each) => `keyspace ${name} gets no replicas in ${each}: ${change} --rf ${each}=N`,
      ),
      ...(keepsHome ? [`keyspace ${name} keeps its home: ${change} --home ${newHome}`] : []),
    ]
  })
}

/** Says when a keyspace gets back the replicas it loses; empty if it loses none. */
function onReturn({ scheme = [] }: Keyspace, next: Scheme): string {
  const lost = scheme.filter(({ datacenter }) => !hasReplicas(next, datacenter))
  if (lost.length === 0) return ''
  return `; when you add ${datacentersOf(lost).join(', ')} again, it gets its replicas there back`
}

function hasReplicas(scheme: Scheme | undefined, name: string): boolean {
  return scheme?.some(({ datacenter }) => datacenter === name) === true
}
