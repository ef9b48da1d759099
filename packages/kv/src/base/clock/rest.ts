import { type Ports, tuningOf } from '@cassiopeia/env'
import { isLoopbackHost, parseAddress } from '@cassiopeia/protocol'

const LOCAL_REST_AFTER_MS = 5_000
/** Stands for "never", because tuning values must be whole numbers. */
const NEVER_MS = 2 ** 31

/**
 * A node may issue stamps only up to a time that it has reserved on disk. Returns how long a node
 * may be idle before it stops renewing that reservation; undefined means never. A node that listens
 * only on loopback most likely runs on a laptop, whose disk should rest while nothing is written. A
 * server keeps reserving, so that no write has to wait for a sync.
 */
export function restAfterMs(
  { listen }: { readonly listen: string },
  ports: Pick<Ports, 'tuning'>,
): number | undefined {
  const usualMs = isLoopbackHost(parseAddress(listen).host) ? LOCAL_REST_AFTER_MS : NEVER_MS
  const ms = tuningOf(ports).threshold('clock.rest-after-ms', usualMs, usualMs)
  return ms === NEVER_MS ? undefined : ms
}
