import { setTimeout as pause } from 'node:timers/promises'
import type { CassioClient } from '@cassiopeia/client'

const POLL_EVERY_MS = 20
const STATUS_TIMEOUT_MS = 1_000

/**
 * Waits until the nodes at `addresses` all see each other as alive. It is not enough that the
 * cluster has formed: a restarted node reports that as soon as it has read the cluster map from
 * disk, but refuses requests that need other nodes until it has reached them.
 *
 * @param client May still be connecting.
 * @returns false if this takes longer than `timeoutMs`, or `signal` is aborted.
 */
export async function untilAlive(
  client: Pick<CassioClient, 'status'>,
  addresses: readonly string[],
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const deadlineMs = performance.now() + timeoutMs
  while (!signal.aborted) {
    if (await allAlive(client, addresses)) return true
    if (performance.now() > deadlineMs) return false
    await pause(POLL_EVERY_MS)
  }
  return false
}

async function allAlive(
  client: Pick<CassioClient, 'status'>,
  addresses: readonly string[],
): Promise<boolean> {
  try {
    const options = { timeoutMs: STATUS_TIMEOUT_MS }
    const all = await Promise.all(addresses.map((address) => client.status(address, options)))
    return all.every(({ members }) => {
      const asked = members.filter(({ address }) => addresses.includes(address))
      return asked.length === addresses.length && asked.every(({ state }) => state === 'alive')
    })
  } catch {
    return false
  }
}
