import { type Ports, sleep } from '@cassiopeia/env'
import { BoundedMap, type CassioError, isUserName } from '@cassiopeia/protocol'
import { hostOf, type Origin, type Principal } from './authorization'
import type { PasswordHasher } from './password-hasher'

/**
 * The rule that guesses are no faster than hashes.
 *
 * A delay alone limits nothing. If a remembered password is accepted immediately, a caller that
 * has no answer after a millisecond knows that its guess is wrong, and tries the next one on
 * another connection. The same holds for joining a hash that another caller waits for. So these two
 * shortcuts are open to an attempt only in these cases:
 *
 * 1. No other password is in progress for the name. A wrong one stays in progress until it is
 *    refused, so this gives away one guess a second.
 * 2. The host or the connection has sent the right password for the name, and no other since. This
 *    gives away one guess for each login that has waited for its turn.
 *
 * Every other attempt waits for a turn of the hasher, and nothing is compared before that. A right
 * password that is remembered passes the turn on immediately; a wrong one holds it for a hash.
 * Nothing here depends on whether the user exists.
 *
 * Rejected: to lock a name or a host after some failures, which lets a stranger lock a user out.
 * Here guesses delay a user by one hash for each guessing host, once. A guesser on the user's own
 * host can delay it further, but only by opening new connections faster than the node hashes: those
 * that have failed before wait in a line of their own, and a line serves newcomers early.
 */

/** A wrong password, secret or token is refused after this time, whether or not the user exists. */
const REFUSAL_MS = 1_000
/** How many hosts and connections each of the two lists has. The oldest entry is dropped. */
const CALLERS_MAX = 8_192

export interface PasswordAttempt {
  readonly name: string
  readonly origin: Origin
  /** The SHA-256 of each reading of the password. Empty for a password that is always wrong. */
  readonly digests: readonly Buffer[]
  readonly salt: Buffer
  /** Returns the caller if the password is known to be right without a hash. */
  recall(): Principal | undefined
  /** Returns the caller if this hash of a digest is that of a password of the user. */
  accept(digest: Buffer, hash: Buffer): Principal | undefined
  /**
   * Records the failure.
   * @param overload Set if the password was not checked.
   * @returns the error for the caller.
   */
  fail(overload: CassioError | undefined): CassioError
}

/** The attempts in progress that have the same name and password. */
interface SameAttempts {
  count: number
  /** Set when the first of them has had its turn. */
  hashes?: Promise<readonly Buffer[]>
}

/** Decides when a password may be compared. The secret counts as the root user's password. */
export class PasswordGuard {
  /** By name, then by password. */
  private readonly inProgress = new Map<string, Map<string, SameAttempts>>()
  /** The hosts and connections of case 2, each with the name. */
  private readonly proven = new BoundedMap<true>({ entriesMax: CALLERS_MAX })
  /** The connections that were refused. */
  private readonly refused = new BoundedMap<true>({ entriesMax: CALLERS_MAX })

  constructor(
    private readonly hasher: PasswordHasher,
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
  ) {}

  /** @returns a promise unless the password is remembered. @throws what `fail` returns. */
  check(attempt: PasswordAttempt): Principal | Promise<Principal> {
    const isOpen = this.inProgress.size === 0 || this.mayUseShortcuts(attempt)
    return (isOpen ? attempt.recall() : undefined) ?? this.checkSlowly(attempt, isOpen)
  }

  /** Throws the error when the delay for a wrong guess is over. */
  async refuse(error: CassioError, startMs = this.ports.clock.monotonicMs()): Promise<never> {
    const { clock, timers } = this.ports
    await sleep(timers, Math.max(0, startMs + REFUSAL_MS - clock.monotonicMs()))
    throw error
  }

  private mayUseShortcuts(attempt: PasswordAttempt): boolean {
    const passwords = this.inProgress.get(nameOf(attempt))
    if (passwords === undefined) return true
    if (passwords.size === 1 && passwords.has(passwordOf(attempt))) return true
    return callersOf(attempt).some((caller) => this.proven.has(caller))
  }

  private async checkSlowly(attempt: PasswordAttempt, isOpen: boolean): Promise<Principal> {
    const [name, password, callers] = [nameOf(attempt), passwordOf(attempt), callersOf(attempt)]
    const startMs = this.ports.clock.monotonicMs()
    for (const caller of callers) this.proven.delete(caller)
    const passwords = this.inProgress.get(name) ?? new Map<string, SameAttempts>()
    const same = passwords.get(password) ?? { count: 0 }
    this.inProgress.set(name, passwords.set(password, same))
    same.count += 1
    try {
      let overload: CassioError | undefined
      const principal = await this.compare(attempt, same, isOpen).catch((error: CassioError) => {
        overload = error
        return undefined
      })
      if (principal !== undefined) {
        for (const caller of callers) this.proven.set(caller, true)
        return principal
      }
      this.refused.set(attempt.origin.remote, true)
      return await this.refuse(attempt.fail(overload), startMs)
    } finally {
      same.count -= 1
      if (same.count === 0) passwords.delete(password)
      if (passwords.size === 0) this.inProgress.delete(name)
    }
  }

  /** @throws CassioError CASSIO_OVERLOADED. */
  private async compare(
    attempt: PasswordAttempt,
    same: SameAttempts,
    isOpen: boolean,
  ): Promise<Principal | undefined> {
    const { hasher } = this
    const { origin, digests, salt } = attempt
    const line = hostOf(origin) + (this.refused.has(origin.remote) ? ' again' : '')
    const accept = (hashes: readonly Buffer[]) =>
      hashes.map((hash, i) => attempt.accept(digests[i]!, hash)).find(Boolean)
    if (isOpen) {
      return accept(await Promise.all(digests.map((each) => hasher.hash(each, salt, line))))
    }
    return hasher.inTurn(line, async () => {
      const known = attempt.recall()
      if (known !== undefined) return known
      same.hashes ??= hasher.compute(digests, salt)
      return accept(await same.hashes)
    })
  }
}

/** All names that no user can have count as one, so that their length costs no memory. */
function nameOf({ name }: PasswordAttempt): string {
  return isUserName(name) ? name : ''
}

function passwordOf({ digests }: PasswordAttempt): string {
  return digests.map((digest) => digest.toString('latin1')).join('')
}

function callersOf(attempt: PasswordAttempt): readonly string[] {
  const { origin } = attempt
  return [origin.remote, hostOf(origin)].map((caller) => `${nameOf(attempt)} ${caller}`)
}
