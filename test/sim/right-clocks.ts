import type { Node } from '@cassiopeia/server'
import type { Stamper } from '../../packages/kv/src/base/clock/stamper'
import { insideOf } from '../inside'
import { hasUncountedSleep } from './checkers/slept'
import { type FaultKind, nodeName } from './faults'
import type { History } from './history'

const CLOCK_KINDS: readonly FaultKind[] = [
  'skew',
  'jump',
  'drift',
  'strobe',
  'unset',
  'farClocks',
  'stampLead',
]

/** As far as the rig looks into a node's stamper. */
interface StamperInside {
  onPeerClocks: Stamper['onPeerClocks']
  clockRefusal: Stamper['clockRefusal']
}

/**
 * In a run without faults of clocks, no node refuses requests because of its clock, however late
 * its messages are. The node is asked after each report of a peer, so no request has to come at
 * that moment. A node that has just started may wait for its first reports.
 */
export function watchClock(index: number, node: Node, history: History): void {
  if (CLOCK_KINDS.some((kind) => history.plan.kinds.includes(kind))) return
  if (hasUncountedSleep(history)) return
  const { stamper } = insideOf(node) as unknown as { stamper: StamperInside }
  const { onPeerClocks } = stamper
  stamper.onPeerClocks = (...report) => {
    onPeerClocks.apply(stamper, report)
    const message = stamper.clockRefusal()?.message
    if (message === undefined || message.endsWith('since its start')) return
    stamper.onPeerClocks = onPeerClocks
    history.incidents.push({ rule: 'right-clock', message: `${nodeName(index)}: ${message}` })
  }
}
