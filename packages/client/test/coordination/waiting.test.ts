import { Simulation } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { Session } from '../../src/connection/session'
import { Wait } from '../../src/coordination/waiting'
import type { ClientSettings } from '../../src/options'

test('wait: a request must not be sent again: the next poll makes a new one', async () => {
  const simulation = new Simulation({ seed: 1 })
  const { ports } = simulation.process('client')
  const { waitPorts } = new Session({ ports, timeoutMs: 5_000 } as unknown as ClientSettings)
  const details = { applied: 'unknown', isFinal: true } as const
  const poll = jest
    .fn<Promise<string>, []>()
    .mockRejectedValueOnce(new CassioError('CASSIO_TIMEOUT', 'no longer known', details))
    .mockResolvedValue('found')
  expect(await simulation.run(() => new Wait(waitPorts, {}).for(poll))).toBe('found')
})
