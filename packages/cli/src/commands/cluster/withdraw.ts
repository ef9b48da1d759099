import { shellWord } from '@cassiopeia/env'
import type { MemberStatus } from '@cassiopeia/protocol'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { addressOf, portOf } from '../../local-cluster/ports'
import { askStatus } from '../../members/ask-status'
import { toCassioError } from '../../output/error'
import { type Io, say } from '../../process/io'
import { openClient } from '../connect'
import { changeMembers, NEVER_ABORTED } from './change-members'
import { connectSettings } from './connect-settings'
import { forgetOnceLeft } from './remove'

export async function askMembers(
  plan: ClusterPlan,
  io: Io,
  signal: AbortSignal,
): Promise<readonly MemberStatus[]> {
  const { client, connected } = openClient(connectSettings(plan, io))
  try {
    await connected
    return (await askStatus(client, { signal })).members
  } finally {
    await client.disconnect()
  }
}

/** Removes the new nodes that have joined, but have no share. If that fails, it says what to type. */
export async function withdraw(plan: ClusterPlan, ports: readonly number[], io: Io): Promise<void> {
  const addresses = ports.map(addressOf)
  const [node, was, it] = ports.length === 1 ? ['node', 'was', 'it'] : ['nodes', 'were', 'them']
  const named = `the new ${node} ${addresses.join(', ')}`
  try {
    const members = await askMembers(plan, io, NEVER_ABORTED)
    const spares = members.filter(
      (each) => addresses.includes(each.address) && each.role === 'joined',
    )
    if (spares.length === 0) return
    await changeMembers(plan, () => ({ drain: spares.map(({ id }) => id) }), io, NEVER_ABORTED)
    const drained = spares.map(({ address }) => portOf(address))
    await forgetOnceLeft(plan.directory, drained, drained)
    say(io, `${named} ${was} removed again; nothing has changed`)
  } catch (error) {
    const command = `cassio cluster remove ${addresses.join(' ')} --data ${shellWord(plan.directory)}`
    const { message } = toCassioError(error)
    say(io, `warning: ${named} may remain (${message}); remove ${it} with: ${command}`)
  }
}
