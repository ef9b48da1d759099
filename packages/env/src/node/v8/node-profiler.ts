import type { Profiler, RunningProfile } from '../../ports/profiler'

/** V8's profiler, through a session inside the process. No debugger's port is opened. */
export class NodeProfiler implements Profiler {
  async start(intervalMs: number): Promise<RunningProfile> {
    const { Session } =
      require('node:inspector/promises') as typeof import('node:inspector/promises')
    const session = new Session()
    session.connect()
    try {
      await session.post('Profiler.enable')
      await session.post('Profiler.setSamplingInterval', { interval: Math.round(intervalMs * 1e3) })
      await session.post('Profiler.start')
    } catch (error) {
      session.disconnect()
      throw error
    }
    return {
      async stop() {
        try {
          const { profile } = await session.post('Profiler.stop')
          return Buffer.from(JSON.stringify(profile))
        } finally {
          session.disconnect()
        }
      },
    }
  }
}
