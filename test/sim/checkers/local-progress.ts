import { layoutOf } from '../datacenters/layout'
import type { History, OperationRecord } from '../history'
import type { Violation } from '.'
import { isServed } from './promises'

/**
 * A cut between datacenters fails no call that needs only the caller's own datacenter. Only runs
 * without any other fault are judged.
 */
export function checkLocalProgress({ plan, records, deaths }: History): Violation[] {
  const { sites, kinds } = plan
  if (sites === undefined || plan.buggify || kinds.join() !== 'siteCut') return []
  // The workload `keyspaces` kills nodes whatever the plan's faults are.
  if (deaths > 0) return []
  // Without a scheme all nodes form one datacenter, whatever their names.
  if (sites.hasNoScheme) return []
  const { factors, home } = layoutOf(sites)
  const atomicKeys = new Set(records.filter(({ isAtomic }) => isAtomic).map(({ key }) => key))

  function isLocal({ level, datacenter, key }: OperationRecord): boolean {
    if (factors[datacenter!] === undefined) return false
    const isLocalLevel = level === 'LOCAL_ONE' || level === 'LOCAL_QUORUM'
    if (home.join() === datacenter) return isLocalLevel || level === 'QUORUM'
    // A plain call that meets an atomic operation becomes one, and goes to the home.
    if (atomicKeys.has(key)) return false
    return home.includes(datacenter!) ? level === 'LOCAL_ONE' : isLocalLevel
  }

  return records
    .filter((record) => !isServed(record) && isLocal(record))
    .map((record) => ({
      rule: 'local-progress',
      message: 'a call failed that needs no other datacenter',
      key: record.key,
      witnesses: [record],
    }))
}
