import type { Ports } from '@cassiopeia/env'
import { CassioError, formatDuration } from '@cassiopeia/protocol'
import { audited } from '../../cluster/access/access-calls'
import type { Login } from '../../cluster/access/login'
import { TemporaryLogLevel } from './log-level'
import { Profiles } from './profiles'

/**
 * Lets an operator look into a running node. This code is loaded at the first such call.
 *
 * - `log-level.ts` changes the level of the log for a time.
 * - `profiles.ts` samples where the event loop spends its time.
 */
export class Diagnostics {
  private readonly logLevel: TemporaryLogLevel
  private readonly profiles: Profiles

  constructor(ports: Ports) {
    this.logLevel = new TemporaryLogLevel(ports)
    this.profiles = new Profiles(ports)
  }

  /** The caller has already checked the login's permissions. */
  async answer(method: 'log-level' | 'profile', params: unknown, login: Login): Promise<unknown> {
    const given = (params ?? {}) as Readonly<Record<string, unknown>>
    const { level, durationMs, id, offset } = given
    if (method === 'log-level') {
      const answer = (async () => this.logLevel.answer(given))()
      if (level === undefined) return answer
      return audited(login, describe(method, level, durationMs), answer)
    }
    if (given.do === 'start') {
      return audited(login, describe(method, durationMs), this.profiles.start(durationMs))
    }
    if (given.do === 'read') return this.profiles.read(id, offset)
    if (given.do !== 'end') throw new CassioError('CASSIO_INVALID', 'a profile has no such step')
    this.profiles.end(id)
    return null
  }

  close(): void {
    this.logLevel.close()
    this.profiles.close()
  }
}

/** Describes a call for the audit log. Its parameters have not been checked yet. */
function describe(method: string, ...details: readonly unknown[]): string {
  const words = details.flatMap((each) => {
    if (typeof each === 'number') return `for ${formatDuration(each)}`
    return typeof each === 'string' ? each.slice(0, 16) : []
  })
  return [method, ...words].join(' ')
}
