import { everySecond, type Layer, type LayerHost, type Layers } from '@cassiopeia/kv'
import { findBeforeMigration, type Leftover } from '../services/stored/find-leftovers'
import { LeftoverWatch } from '../services/stored/leftover-watch'
import { Lookalikes } from '../services/stored/lookalikes'

export interface LeftoversAtStart {
  readonly found: readonly Leftover[]
  readonly lookalikes: Lookalikes
}

/** Call it before the node listens. */
export async function openLeftovers({
  store,
  ports,
  settings,
}: Parameters<Layers['open']>[0]): Promise<LeftoversAtStart> {
  const found = await findBeforeMigration(store, settings.partitionBits, ports.clock.wallMs())
  return { found, lookalikes: await Lookalikes.open(ports.disk, settings.dataDirectory, found) }
}

/** Finds keys that an earlier release has written under prefixes that are now reserved. */
export function leftoversLayer(
  host: LayerHost,
  { found, lookalikes }: LeftoversAtStart,
): Layer<LeftoverWatch> {
  const { node, store, local, calls, repair, membership, time } = host
  const leftovers = new LeftoverWatch(
    {
      settings: node.settings,
      store,
      calls,
      repair,
      keyService: node.keyService,
      view: () => membership.view,
      reserved: local.reserved!,
      lookalikes,
      wallMs: () => node.wallMs(),
    },
    found,
    time.nowMs,
  )
  return {
    service: leftovers,
    provides: {
      leftoverFindings: () => leftovers.findings(),
    },
    jobs: [everySecond((nowMs) => leftovers.tick(nowMs))],
  }
}
