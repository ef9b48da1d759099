import { CONTROL_METHODS } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import type { CallTable } from '../packages/kv/src/services/keys/call-table'

/** Returns the table of calls that a node has built at its start. */
export async function callTable(): Promise<CallTable> {
  const cluster = await startCluster({ nodes: 1, simulated: true })
  const { context } = cluster.node(0)
  await cluster.close()
  return context.callTable
}

/** Returns the permission that a node requires for each request of the native protocol. */
export async function callNeeds(): Promise<Record<string, string>> {
  const table = await callTable()
  const methods = ['get', 'put', ...CONTROL_METHODS]
  return Object.fromEntries(methods.map((method) => [method, table.needOf(method)]))
}
