import { type ClientCall, everySecond, type Layer, type LayerHost } from '@cassiopeia/kv'
import type { LeaseMethod } from '@cassiopeia/protocol'
import { LeaseLoader } from '../services/leases/lease-loader'

/** Leases, and the keys that live as long as their lease. */
export function leasesLayer(host: LayerHost): Layer<LeaseLoader> {
  const leases = new LeaseLoader(host)
  const client = ({ method, params, deadlineMs, login }: ClientCall) =>
    leases.answer(method as LeaseMethod, params, deadlineMs, login)
  return {
    service: leases,
    // `leases/lease-checks.ts` also requires 'write' on the lease's name and on its keys.
    calls: [
      { methods: ['leases'], need: 'login', client },
      { methods: ['lease-take', 'lease-write'], need: 'login', changesData: true, client },
      { methods: ['lease-beat'], need: 'login', isRateExempt: true, client },
      { methods: ['lease-release'], need: 'login', isRateExempt: true, changesData: true, client },
      { methods: ['sweep-keys'], need: 'peer', peer: ({ params }) => leases.sweep(params) },
      {
        methods: ['lease-at-home'],
        need: 'peer',
        peer: ({ params, deadlineMs }) => leases.answerForwarded(params, deadlineMs),
      },
    ],
    provides: { leaseCounts: () => leases.counts },
    jobs: [everySecond(() => leases.tick())],
    stop: { begin: () => leases.close() },
  }
}
