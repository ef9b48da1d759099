import type { Ports } from '@cassiopeia/env'
import {
  BoundedMap,
  CassioError,
  hashPasswordSync,
  PASSWORD_HASH_BYTES,
  passwordDigest,
  SCRYPT_COST,
} from '@cassiopeia/protocol'

/** How many hashes run at a time. They share the thread pool with disk I/O, so only a few. */
const RUNNING_MAX = 2
/** How many hashes one host may have waiting. Beyond this the oldest is refused. */
const WAITING_MAX = 256
const HOSTS_MAX = 1_024
/** How many hashes are remembered: enough for all passwords of all users. The oldest go first. */
const KNOWN_MAX = 8_192

/**
 * The queue of one host. It serves the newest and the oldest waiter alternately, so a backlog of
 * guesses does not hold up a user who comes later, and yet every wait ends.
 */
interface Line {
  readonly waiters: { resolve(): void; reject(error: CassioError): void }[]
  isNewestNext: boolean
}

/**
 * Computes the slow hashes of passwords. A password is given as its `digest`, a fast SHA-256. A
 * correct password is hashed only once: the result is remembered, and found again by a fast keyed
 * hash of the digest. Callers that ask for the same hash share the work. Hosts take turns, so one
 * host that guesses passwords delays the others by one hash at most. `PasswordGuard` decides which
 * logins may use `recall` and the shared work.
 */
export class PasswordHasher {
  private readonly known = new BoundedMap<Buffer>({ entriesMax: KNOWN_MAX })
  private readonly pending = new Map<string, Promise<Buffer>>()
  /** The waiting hashes by host. The first host has the next turn. */
  private readonly waiting = new Map<string, Line>()
  private running = 0
  private key: Buffer | undefined

  constructor(private readonly ports: Pick<Ports, 'random' | 'scrypt'>) {}

  /** Returns the hash if `remember` was called for this password. */
  recall(digest: Buffer, salt: Buffer): Buffer | undefined {
    return this.known.get(this.nameOf(digest, salt))
  }

  /** Call it for a correct password. */
  remember(digest: Buffer, salt: Buffer, hash: Buffer): void {
    this.known.set(this.nameOf(digest, salt), hash)
  }

  /** @throws CassioError CASSIO_OVERLOADED. */
  hash(digest: Buffer, salt: Buffer, host: string): Promise<Buffer> {
    const name = this.nameOf(digest, salt)
    const hash =
      this.pending.get(name) ??
      this.inTurn(host, () => this.compute([digest], salt))
        .then(([computed]) => computed!)
        .finally(() => this.pending.delete(name))
    this.pending.set(name, hash)
    return hash
  }

  /** Runs `work` when the host has its turn. @throws CassioError CASSIO_OVERLOADED. */
  async inTurn<Result>(host: string, work: () => Promise<Result>): Promise<Result> {
    if (this.running < RUNNING_MAX) this.running += 1
    else await this.untilTurnOf(host)
    try {
      return await work()
    } finally {
      this.passTurn()
    }
  }

  /** Hashes the digests one after the other. Call it within `inTurn`. */
  async compute(digests: readonly Buffer[], salt: Buffer): Promise<readonly Buffer[]> {
    const { scrypt } = this.ports
    if (scrypt === undefined) return digests.map((digest) => hashPasswordSync(digest, salt))
    const hashes: Buffer[] = []
    for (const each of digests)
      hashes.push(await scrypt(each, salt, PASSWORD_HASH_BYTES, SCRYPT_COST))
    return hashes
  }

  private untilTurnOf(host: string): Promise<void> {
    const line = this.waiting.get(host) ?? { waiters: [], isNewestNext: true }
    if (line.waiters.length === 0 && this.waiting.size >= HOSTS_MAX) throw overloaded()
    if (line.waiters.length >= WAITING_MAX) line.waiters.shift()!.reject(overloaded())
    this.waiting.set(host, line)
    return new Promise((resolve, reject) => line.waiters.push({ resolve, reject }))
  }

  private passTurn(): void {
    const [next] = this.waiting
    if (next === undefined) {
      this.running -= 1
      return
    }
    const [host, line] = next
    const waiter = line.isNewestNext ? line.waiters.pop() : line.waiters.shift()
    line.isNewestNext = !line.isNewestNext
    this.waiting.delete(host)
    if (line.waiters.length > 0) this.waiting.set(host, line)
    waiter!.resolve()
  }

  private nameOf(digest: Buffer, salt: Buffer): string {
    this.key ??= this.ports.random.bytes(32)
    return passwordDigest(Buffer.concat([this.key, digest, salt])).toString('latin1')
  }
}

function overloaded(): CassioError {
  return new CassioError('CASSIO_OVERLOADED', 'too many passwords are waiting to be checked')
}
