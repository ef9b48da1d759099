import { type CassioClient, CassioError, narrowToken } from '@cassiopeia/client'
import type { KeyedRandom, TlsFault } from '@cassiopeia/env'
import {
  type Credential,
  count,
  PREFIXES,
  type Request,
  type Session,
  STEADY,
  USERS,
} from './history'
import { type AccessWorld, pick, ROOT } from './world'

export const TLS_FAULTS: readonly TlsFault[] = [
  'expired',
  'not-yet-valid',
  'unknown-ca',
  'half-handshake',
  'man-in-the-middle',
]
const VERBS = ['get', 'get', 'set', 'set', 'set', 'increment', 'scan', 'users'] as const
/** A scan is read up to this many keys. */
const SCANNED_MAX = 40

/** A program on one machine. It asks for any key, whatever its permissions are. */
export class Caller {
  private readonly random: KeyedRandom
  private sets = 0

  constructor(
    private readonly world: AccessWorld,
    private readonly machine: string,
  ) {
    this.random = world.simulation.random(machine)
  }

  /** Runs one client after the other, each with other credentials. */
  async run(): Promise<void> {
    const { world, random } = this
    while (!world.isOver) {
      const session = this.drawSession()
      const client = world.client(session)
      const failure = await world.settle('connect', client.connect())
      const outcome = failure instanceof CassioError ? failure.code : 'ok'
      count(world.history, `login ${session.fault ?? session.credential.kind} ${outcome}`)
      const watching = outcome === 'ok' && random.chance(0.5) && this.watch(client, session)
      const untilMs = world.nowMs + (outcome === 'ok' ? 500 + random.below(7_000) : 0)
      while (world.nowMs < untilMs && !world.isOver) await this.request(client, session)
      await client.disconnect()
      await watching
      await world.simulation.sleep(random.below(200))
    }
  }

  /** Keeps one client through all faults. */
  async stay(client: CassioClient, session: Session): Promise<void> {
    while (!this.world.isOver) await this.request(client, session)
  }

  private drawSession(): Session {
    const { world, random, machine } = this
    const credential = random.chance(0.2) ? ROOT : this.drawCredential()
    const isRoot = credential === ROOT
    const isPlain = isRoot && random.chance(0.5)
    const isFaulty = !isPlain && random.chance(isRoot ? 0.8 : 0.15)
    const fault = isFaulty ? pick(random, TLS_FAULTS) : undefined
    const pinned = random.chance(0.6) ? (world.isolated ?? this.drawNode()) : undefined
    return { machine, credential, beginMs: world.nowMs, pinned, fault, isPlain }
  }

  private drawNode(): string {
    return pick(this.random, this.world.cluster.contactPoints)
  }

  /** Mostly one of the latest. Many of them have ended all the same. */
  private drawCredential(): Credential {
    const { world, random } = this
    if (random.chance(0.15)) return this.shortToken()
    const user = pick(random, USERS)
    const kind = random.chance(0.4) ? 'password' : 'token'
    const all = world.credentials.filter((each) => each.user === user && each.kind === kind)
    return pick(random, random.chance(0.2) ? all : all.slice(kind === 'token' ? -6 : -1))
  }

  /** A token that expires while its connections are open. */
  private shortToken(): Credential {
    const { credentials, wallMs } = this.world
    const token = credentials.find(({ user, kind }) => user === STEADY && kind === 'token')!
    const expiresAtMs = Math.floor(wallMs) + 1_000
    return { ...token, text: narrowToken(token.text, { expiresAtMs }), expiresWallMs: expiresAtMs }
  }

  private async request(client: CassioClient, session: Session): Promise<void> {
    const { world, random } = this
    const verb = pick(random, VERBS)
    const isOwn = session.credential.user === STEADY && random.chance(0.5)
    const prefix = isOwn ? STEADY : pick(random, PREFIXES)
    const beginMs = world.nowMs
    const keys = {
      get: `${prefix}number`,
      increment: `${prefix}number`,
      set: `${prefix}${this.machine}-${this.sets++}`,
      scan: random.chance(0.5) ? '' : prefix,
      users: '',
    }
    const key = keys[verb]
    if (verb === 'set') world.writes.set(key, { beginMs, isStored: undefined })
    const calls = {
      // Any replica may answer, so that a node that is cut off has something to serve.
      get: () => client.get(key, { consistency: 'ONE' }),
      increment: () => client.increment(key),
      set: () => client.set(key, key),
      scan: () => this.scan(client, session, key),
      users: () => client.access.users(),
    }
    // The time limit of a scan is that of each page.
    const limitMs = verb === 'scan' ? Number.POSITIVE_INFINITY : undefined
    const result = await world.settle<unknown>(`${verb} ${key}`, calls[verb](), limitMs)
    const error = result instanceof CassioError ? result : undefined
    if (verb === 'set' && error?.applied !== 'unknown') {
      world.writes.set(key, { beginMs, isStored: error === undefined })
    }
    this.note({ session, verb, key, beginMs, outcome: error?.code ?? 'ok' })
    await world.simulation.sleep(random.below(300))
  }

  private async scan(client: CassioClient, session: Session, prefix: string): Promise<void> {
    const beginMs = this.world.nowMs
    let left = SCANNED_MAX
    for await (const key of client.keys({ prefix })) {
      this.note({ session, verb: 'scanned', key: String(key), beginMs, outcome: 'ok' })
      if (--left === 0) return
    }
  }

  /** An event needs the permission at some time after its write began. */
  private async watch(client: CassioClient, session: Session): Promise<void> {
    try {
      for await (const event of client.watch()) {
        if (event.type === 'gap') continue
        const key = String(event.key)
        const beginMs = Math.max(session.beginMs, this.world.writes.get(key)?.beginMs ?? 0)
        this.note({ session, verb: 'watched', key, beginMs, outcome: 'ok' })
      }
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
    }
  }

  private note(request: Omit<Request, 'endMs'>): void {
    const { history, nowMs } = this.world
    history.requests.push({ ...request, endMs: nowMs })
    count(history, `${request.verb} ${request.outcome}`)
  }
}
