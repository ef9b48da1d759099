import { everySecond, type Layer, type LayerHost } from '@cassiopeia/kv'
import type { Leftover } from '../services/stored/find-leftovers'
import { LeftoverWatch } from '../services/stored/leftover-watch'

/** Finds keys that an earlier release has written under prefixes that are now reserved. */
export function leftoversLayer(
  host: LayerHost,
  foundAtStart: readonly Leftover[],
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
      wallMs: () => node.wallMs(),
    },
    foundAtStart,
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
