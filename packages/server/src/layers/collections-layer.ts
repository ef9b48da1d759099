import {
  everySecond,
  GenerationService,
  type Layer,
  type LayerHost,
  loadStageCall,
} from '@cassiopeia/kv'

/** Builds large collections in stages, and frees the space of those that were deleted. */
export function collectionsLayer(host: LayerHost): Layer<GenerationService> {
  const { node, store, local, stamper, serial, time, ports } = host
  const { settings, counters, coordinator, keyService, transport } = node
  const generations = new GenerationService({
    settings,
    store,
    local,
    stamper,
    counters,
    serial,
    keyService,
    headers: serial.headers,
    partitions: coordinator.partitions,
    clock: ports.clock,
    timers: ports.timers,
    monotonicMs: () => time.refresh(),
    deadlineMs: () => time.refresh() + settings.respTimeoutMs,
    view: () => node.formedView,
    onFailed: ({ message }) =>
      transport.repeatedLines.warn('cannot free the space of deleted collections now', {
        reason: message,
      }),
  })
  return {
    service: generations,
    calls: [
      {
        methods: ['stage'],
        need: 'write',
        isGated: true,
        client: ({ params, deadlineMs }) => loadStageCall().answerStage(node, params, deadlineMs),
      },
    ],
    jobs: [everySecond((nowMs) => generations.tick(nowMs))],
    stop: { begin: () => generations.close() },
  }
}
