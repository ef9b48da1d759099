import { violationsOf } from './checkers'
import { PLANTED_BUGS, planOf } from './planted-bugs'
import { drawPlan, type Plan, runLeaseWorld } from './world'

/**
 * `seeds.js FIRST COUNT` runs these seeds, and prints those that fail with their faults.
 * `seeds.js FIRST COUNT datacenters` runs them in a keyspace, with two datacenters.
 * `seeds.js planted` runs the plan of each planted bug without the bug and with it.
 * @returns the exit code.
 */
export async function main([first = '1', count = '1', kind]: readonly string[]): Promise<number> {
  if (first === 'planted') return comparePlanted()
  let failed = 0
  let runs = 0
  for (let seed = Number(first); seed < Number(first) + Number(count); seed += 1) {
    const plan = drawPlan(seed, kind === 'datacenters')
    const history = await runLeaseWorld(plan)
    const violations = violationsOf(history)
    runs += history.runs.length
    if (violations.length === 0) continue
    failed += 1
    const faults = history.faults.map(
      ({ what, reach, fromMs, toMs }) => `${what} (${reach}) ${fromMs | 0} to ${toMs | 0}`,
    )
    const { nodes, ttlsMs, sites } = plan
    const size = sites ? JSON.stringify(sites) : `${nodes} nodes`
    const lines = [`seed ${seed}: ${size}, ttlMs ${ttlsMs}`, ...faults, ...violations]
    console.log(lines.slice(0, 12).join('\n  '))
  }
  console.log(`${count} seeds from ${first}, ${runs} runs of leases, ${failed} seeds failed`)
  return failed === 0 ? 0 : 1
}

async function comparePlanted(): Promise<number> {
  const judge = async (plan: Plan) => violationsOf(await runLeaseWorld(plan))
  let code = 0
  for (const [what, bug] of Object.entries(PLANTED_BUGS)) {
    const without = await judge(planOf(bug))
    const remove = bug.plant()
    const found = await judge(planOf(bug)).finally(remove)
    console.log(`${what}\n  without: ${without[0] ?? 'nothing'}\n  with: ${found[0] ?? 'nothing'}`)
    if (without.length > 0 || found.length === 0) code = 1
  }
  return code
}
