import { type RepeatedLines, Simulation } from '@cassiopeia/env'
import { Backlogs, Watcher } from '../../../kv/src/replication/watch/watcher'
import type { Watches } from '../../../kv/src/replication/watch/watches'
import { ClientKeyspace } from '../../../kv/src/services/keys/client-keyspace'
import { KeyspaceEvents } from '../../src/pubsub/keyspace-events'

describe('resp: keyspace events', () => {
  test('resp: the last subscriber leaves and another joins while the watch starts: events come once', async () => {
    const simulation = new Simulation({ seed: 'keyspace events' })
    const { timers } = simulation.process('node').ports
    const open = new Set<Watcher>()
    const watches = {
      followExpiries: () => ({ started: Promise.resolve(), close: () => {} }),
      open: async () => {
        await new Promise<void>((resolve) => timers.after(100, resolve))
        const watcher = new Watcher({ sinceMs: 0, nodes: new Map() }, new Backlogs(), () =>
          open.delete(watcher),
        )
        open.add(watcher)
        return watcher
      },
    } as unknown as Watches
    const names = [Buffer.from('__keyevent@0__:set')]
    const lines = {} as RepeatedLines
    const events = new KeyspaceEvents(
      () => {},
      { watches, keyspace: new ClientKeyspace({ map: () => undefined, defaultLevel: 'QUORUM' }) },
      timers,
      lines,
    )
    void events.begin(names)
    events.end()
    await simulation.run(events.begin(names))
    await simulation.advance(1_000)
    expect(open.size).toBe(1)
    events.end()
    expect(open.size).toBe(0)
  })
})
