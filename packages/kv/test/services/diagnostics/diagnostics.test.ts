import { createLogger, type Profiler, Simulation } from '@cassiopeia/env'
import type { AuditEntry } from '@cassiopeia/protocol'
import { TemporaryLogLevel } from '../../../src/services/diagnostics/log-level'
import { Profiles } from '../../../src/services/diagnostics/profiles'
import { grant, withAccess } from '../../cluster/access/support'

function world(profileBytes = 600_000) {
  const simulation = new Simulation({ seed: 1 })
  const machine = simulation.process('node')
  const events: string[] = []
  const destination = { write: (line: string) => events.push(JSON.parse(line).event) }
  const logger = createLogger({ level: 'warn', destination })
  const sampling = { intervals: [] as number[], running: 0 }
  const profiler: Profiler = {
    async start(intervalMs) {
      sampling.intervals.push(intervalMs)
      sampling.running += 1
      return {
        async stop() {
          sampling.running -= 1
          return Buffer.alloc(profileBytes)
        },
      }
    },
  }
  const ports = { ...machine.ports, logger, profiler }
  const [levels, profiles] = [new TemporaryLogLevel(ports), new Profiles(ports)]
  return { simulation, machine, logger, events, sampling, levels, profiles }
}

test('log level: it is changed twice: the later duration counts, then it ends by itself', async () => {
  const { simulation, logger, events, levels } = world()
  levels.answer({ level: 'info', durationMs: 1_000 })
  expect(levels.answer({ level: 'debug' })).toEqual({ level: 'debug', usual: 'warn', leftMs: 6e5 })
  await simulation.advance(599_000)
  logger.debug('shown')
  await simulation.advance(2_000)
  logger.info('hidden')
  expect(events).toEqual(['log level changed', 'log level changed', 'shown', 'log level changed'])
  expect(levels.answer(null)).toEqual({ level: 'warn', usual: 'warn', leftMs: null })
})

test('log level: wrong parameters change nothing, and reset ends a change', () => {
  const { levels } = world()
  levels.answer({ level: 'error' })
  const durations = [0, 999, 25 * 3_600_000, Number.NaN, '5m', null]
  const wrong = durations.map((durationMs) => ({ level: 'debug', durationMs }))
  for (const params of [...wrong, { level: 'silent' }, { level: 7 }]) {
    expect(() => levels.answer(params)).toThrow(expect.objectContaining({ code: 'CASSIO_INVALID' }))
  }
  expect(levels.answer({}).level).toBe('error')
  expect(levels.answer({ level: 'reset' })).toMatchObject({ level: 'warn', leftMs: null })
})

test('profile: one at a time, read in pages, only by its caller', async () => {
  const { simulation, sampling, profiles } = world()
  const [first, second] = await Promise.allSettled([profiles.start(2_000), profiles.start(2_000)])
  expect(second).toMatchObject({ reason: { code: 'CASSIO_REFUSED' } })
  const { id } = (first as PromiseFulfilledResult<{ id: string }>).value
  profiles.end('another')
  await expect(profiles.read('another', 0)).rejects.toThrow('the profile is gone')
  await expect(profiles.read(id, -1)).rejects.toThrow('offset')
  expect(await profiles.read(id, 0)).toEqual({ leftMs: 2_000 })
  await simulation.advance(2_100)
  const page = { bytes: Buffer.alloc(600_000 - 524_288), totalBytes: 600_000 }
  expect([sampling.running, await profiles.read(id, 524_288)]).toEqual([0, page])
  profiles.end(id)
  await expect(profiles.start(300_001)).rejects.toThrow('1 second to 5 minutes')
  await profiles.start(300_000)
  profiles.close()
  expect(sampling).toEqual({ intervals: [1, 10], running: 0 })
})

test('profile: the node stalls: it goes on; the caller falls silent: it ends', async () => {
  const { simulation, machine, sampling, profiles } = world()
  const { id } = await profiles.start(300_000)
  machine.pause()
  await simulation.advance(60_000)
  machine.resume()
  await simulation.advance(100)
  expect(await profiles.read(id, 0)).toHaveProperty('leftMs')
  await simulation.advance(11_000)
  expect(sampling.running).toBe(0)
  await profiles.start(1_000)
})

test('profile: it is too large, or the node stops during its start: nothing is kept', async () => {
  const { simulation, sampling, profiles } = world(33 * 2 ** 20)
  const starting = profiles.start(1_000)
  profiles.close()
  await expect(starting).rejects.toMatchObject({ code: 'CASSIO_CLOSED' })
  expect(sampling.running).toBe(0)
  const { id } = await profiles.start(1_000)
  await simulation.advance(1_100)
  await expect(profiles.read(id, 0)).rejects.toThrow('is the limit')
})

test('diagnostics: they need the grant members, and are audited', () =>
  withAccess(
    async (access, cluster) => {
      await access.add('viewer', grant('metrics'))
      await access.add('admin', grant('members'))
      const [viewer, admin] = [await access.logIn('viewer'), await access.logIn('admin')]
      // With `action`, other calls of this grant need only `metrics`.
      const params = { do: 'start', level: 'debug', durationMs: 5_000, action: 'progress' }
      for (const method of ['log-level', 'profile']) {
        const codeFor = (login: typeof admin) =>
          access.call(method, params, login).catch(({ code }) => code)
        // A simulated node has neither a level nor a profiler.
        expect([await codeFor(viewer), await codeFor(admin)]).toEqual([
          'CASSIO_FORBIDDEN',
          'CASSIO_REFUSED',
        ])
      }
      await cluster.advance(2_000)
      const lines = cluster.machine(0).disk.peek('/audit').toString().trim().split('\n')
      const entries = lines.map((line) => JSON.parse(line) as AuditEntry)
      const changes = entries.filter(({ event, user }) => event === 'change' && user === 'admin')
      expect(changes.map(({ what }) => what)).toEqual(['log-level debug for 5s', 'profile for 5s'])
    },
    { nodes: 1, node: { auditLog: '/audit' } },
  ))
