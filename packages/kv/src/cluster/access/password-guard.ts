import { type Ports, sleep } from '@cassiopeia/env'
import { BoundedMap, type CassioError, isUserName } from '@cassiopeia/protocol'
import { hostOf, type Origin, type Principal } from './authorization'
import type { PasswordHasher } from './password-hasher'

/**
 * Ensures that passwords cannot be guessed faster than the node computes hashes.
 *
 * Delaying refusals is not enough, because a login has two shortcuts. A password that was right
 * before is remembered, and accepted without a hash. And a login may share a hash that is already
 * being computed. Suppose that the shortcuts were always allowed, so that a right password were
 * accepted immediately. An attacker who has no answer after a millisecond would then know that the
 * guess is wrong, and try the next on another connection. So the shortcuts are allowed only in two
 * cases:
 *
 * 1. No other password is being checked for the user name. A wrong password counts as being checked
 *    until it is refused, a second later. So this allows one guess a second.
 * 2. The host or connection has sent the right password for the name, and no other since. After a
 *    wrong guess it must log in through the hasher's queue again. So this allows one guess for each
 *    such login.
 *
 * Every other attempt waits in the hasher's queue before anything is compared. When its turn comes,
 * a remembered password is accepted immediately, and any other is hashed. Nothing here depends on
 * whether the user exists.
 *
 * Rejected: to lock a name or a host after some failures, which lets a stranger lock a user out.
 * With the queue, guesses delay a user only once, by one hash for each guessing host. A guesser on
 * the user's own host can add more delay, but only by opening connections faster than the node
 * hashes. That is because connections that have failed before wait in a separate queue, and each
 * queue alternates between its newest and its oldest waiter.
 */

/** A wrong password, secret or token is refused after this time, whether or not the user exists. */
const REFUSAL_MS = 1_000
/** The limit for each of `PasswordGuard`'s sets `proven` and `refused`. The oldest go first. */
const CALLERS_MAX = 8_192

export interface PasswordAttempt {
  readonly name: string
  readonly origin: Origin
  /** The SHA-256 of each possible decoding of the password. Empty if it cannot be right. */
  readonly digests: readonly Buffer[]
  readonly salt: Buffer
  /** Returns the caller if the password is known to be right without a hash. */
  recall(): Principal | undefined
  /** Returns the caller if `hash`, computed from `digest`, matches a password of the user. */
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
  /** Set when the first of these attempts begins to hash. The others share the result. */
  hashes?: Promise<readonly Buffer[]>
}

/** Decides when a password may be compared. The secret counts as the root user's password. */
export class PasswordGuard {
  /** The attempts that are being checked, by user name and then by password. */
  private readonly inProgress = new Map<string, Map<string, SameAttempts>>()
  /** The hosts and connections that have sent the right password, per user name (case 2). */
  private readonly proven = new BoundedMap<true>({ entriesMax: CALLERS_MAX })
  /** The connections that were refused. */
  private readonly refused = new BoundedMap<true>({ entriesMax: CALLERS_MAX })

  constructor(
    private readonly hasher: PasswordHasher,
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
  ) {}

  /** @returns a promise unless the password is remembered. @throws what `fail` returns. */
  check(attempt: PasswordAttempt): Principal | Promise<Principal> {
    const allowsShortcuts = this.inProgress.size === 0 || this.mayUseShortcuts(attempt)
    return (
      (allowsShortcuts ? attempt.recall() : undefined) ?? this.checkSlowly(attempt, allowsShortcuts)
    )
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

  private async checkSlowly(
    attempt: PasswordAttempt,
    allowsShortcuts: boolean,
  ): Promise<Principal> {
    const [name, password, callers] = [nameOf(attempt), passwordOf(attempt), callersOf(attempt)]
    const startMs = this.ports.clock.monotonicMs()
    for (const caller of callers) this.proven.delete(caller)
    const passwords = this.inProgress.get(name) ?? new Map<string, SameAttempts>()
    const same = passwords.get(password) ?? { count: 0 }
    this.inProgress.set(name, passwords.set(password, same))
    same.count += 1
    try {
      let overload: CassioError | undefined
      const principal = await this.compare(attempt, same, allowsShortcuts).catch(
        (error: CassioError) => {
          overload = error
          return undefined
        },
      )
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
    allowsShortcuts: boolean,
  ): Promise<Principal | undefined> {
    const { hasher } = this
    const { origin, digests, salt } = attempt
    const queueName = hostOf(origin) + (this.refused.has(origin.remote) ? ' again' : '')
    const accept = (hashes: readonly Buffer[]) =>
      hashes.map((hash, i) => attempt.accept(digests[i]!, hash)).find(Boolean)
    if (allowsShortcuts) {
      return accept(await Promise.all(digests.map((each) => hasher.hash(each, salt, queueName))))
    }
    return hasher.inTurn(queueName, async () => {
      const known = attempt.recall()
      if (known !== undefined) return known
      same.hashes ??= hasher.compute(digests, salt)
      return accept(await same.hashes)
    })
  }
}

/** All invalid user names count as one empty name, so that a long name costs no memory. */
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
