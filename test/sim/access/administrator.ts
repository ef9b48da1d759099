import { type CassioClient, CassioError, narrowToken } from '@cassiopeia/client'
import type { KeyedRandom } from '@cassiopeia/env'
import { type Credential, count, DAY_MS, KINDS, PREFIXES, STEADY, USERS } from './history'
import { type AccessWorld, EDIT, lasting, pick, ROOT, type Wants } from './world'

/** Longer than all jumps of a run together. */
const LONG_MS = 3_000 * DAY_MS

type Grant = { readonly kind: (typeof KINDS)[number]; readonly prefix: string }

/** Changes users, grants, tokens and the TLS mode, one command at a time. */
export class Administrator {
  readonly client: CassioClient
  private readonly random: KeyedRandom
  /** The grants of each user that exists, as far as the answers have shown. */
  private readonly grants = new Map<string, Grant[]>()
  private passwords = 0

  constructor(private readonly world: AccessWorld) {
    this.client = world.client({ machine: 'admin', credential: ROOT, beginMs: world.nowMs })
    this.random = world.simulation.random('administrator')
  }

  /** Adds the first users. @returns the password and a token of the steady one. */
  async begin(): Promise<[password: Credential, token: Credential]> {
    await this.client.connect()
    const addSteady = () => this.add(STEADY, [{ kind: 'write', prefix: STEADY }])
    let password = await addSteady()
    // After split votes, the first election outlasts an edit's timeout.
    for (let attempt = 1; this.world.history.edits.at(-1)!.answer === undefined; attempt += 1) {
      if (attempt === 10) throw new Error('the first user cannot be added')
      await this.remove(STEADY)
      password = await addSteady()
    }
    const token = await this.issue(STEADY, LONG_MS)
    for (const user of USERS) {
      await this.add(user, [this.drawGrant(), this.drawGrant()])
      await this.issue(user, LONG_MS)
    }
    return [password, token!]
  }

  async run(): Promise<void> {
    const { world, random } = this
    while (!world.isOver) {
      await this.step(pick(random, USERS))
      await world.simulation.sleep(random.below(600))
    }
  }

  /** Removes a user and adds it again, with the permission to write all keys. */
  async renew(user: string): Promise<Credential> {
    await this.remove(user)
    return this.add(user, [{ kind: 'write', prefix: '' }])
  }

  private async step(user: string): Promise<unknown> {
    const { random, world } = this
    const { access } = this.client
    const grants = this.grants.get(user)
    if (grants === undefined) return this.add(user, [this.drawGrant(), this.drawGrant()])
    const tokens = this.credentialsOf(user, 'token').slice(-4)
    const steps: readonly (() => Promise<unknown> | undefined)[] = [
      () => this.remove(user),
      () => this.changeGrant(user, this.drawGrant(), true),
      () => this.changeGrant(user, this.drawGrant(), true),
      () => this.changeGrant(user, pick(random, grants) ?? this.drawGrant(), false),
      () => this.changeGrant(user, pick(random, grants) ?? this.drawGrant(), false),
      () => this.issue(user, LONG_MS),
      () => this.issue(user, 1_000 + random.below(4_000)),
      () => tokens[0] && this.revoke(pick(random, tokens)),
      async () => {
        const fact = `${user} enabled`
        await this.world.edit(`disable ${user}`, [[fact, false]], access.disableUser(user, EDIT))
        await world.simulation.sleep(random.below(1_000))
        await this.world.edit(`enable ${user}`, [[fact, true]], access.enableUser(user, EDIT))
      },
      async () => {
        const before = this.credentialsOf(user, 'password')
        const password = this.newPassword(user).text
        const call = access.setPassword(user, { ...EDIT, password })
        lower(before, 'replacedEpoch', await this.world.edit(`set-password ${user}`, [], call))
      },
      async () => {
        const epoch = await this.world.edit(
          `revoke-tokens ${user}`,
          [],
          access.revokeTokens(user, EDIT),
        )
        lower(this.credentialsOf(user, 'token'), 'endedEpoch', epoch)
      },
      () => {
        const mode = pick(random, ['required', 'optional'] as const)
        const wants: Wants = [['tls required', mode === 'required']]
        return this.world.edit(`tls-${mode}`, wants, access.setTlsMode(mode, EDIT))
      },
    ]
    return pick(random, steps)()
  }

  private async add(user: string, grants: Grant[]): Promise<Credential> {
    const credential = this.newPassword(user)
    const facts = ['exists', 'enabled', ...grants.map(({ kind, prefix }) => `${kind} ${prefix}`)]
    const wants: Wants = facts.map((fact) => [`${user} ${fact}`, true])
    const call = this.client.access.addUser(user, { ...EDIT, password: credential.text, grants })
    await this.world.edit(`add ${user}`, wants, call)
    this.grants.set(user, grants)
    return credential
  }

  private async remove(user: string): Promise<void> {
    const grants = KINDS.flatMap((kind) => PREFIXES.map((prefix) => `${kind} ${prefix}`))
    const wants: Wants = ['exists', 'enabled', ...grants].map((fact) => [`${user} ${fact}`, false])
    const epoch = await this.world.edit(
      `remove ${user}`,
      wants,
      this.client.access.removeUser(user, EDIT),
    )
    lower(this.credentialsOf(user), 'endedEpoch', epoch)
    this.grants.delete(user)
  }

  private changeGrant(user: string, grant: Grant, isGiven: boolean): Promise<unknown> {
    const verb = isGiven ? 'grant' : 'revoke'
    const others = this.grants.get(user)!.filter((each) => each !== grant)
    this.grants.set(user, isGiven ? [...others, grant] : others)
    const fact = `${user} ${grant.kind} ${grant.prefix}`
    return this.world.edit(
      `${verb} ${fact}`,
      [[fact, isGiven]],
      this.client.access[verb](user, grant, EDIT),
    )
  }

  /** Issues a token, and narrows it twice, one step after the other. */
  private async issue(user: string, ttlMs: number): Promise<Credential | undefined> {
    const { world } = this
    const answer = await world.settle('token', this.client.access.issueToken({ user, ttlMs }))
    if (answer instanceof CassioError) return undefined
    count(world.history, 'edit issue')
    const { token: text } = answer
    // Expiries are rounded up to whole seconds.
    const expiresWallMs = world.wallMs + ttlMs + 1_000
    const token: Credential = { kind: 'token', user, text, validity: lasting(), expiresWallMs }
    const narrowed = this.narrow(token)
    world.credentials.push(token, narrowed, this.narrow(narrowed))
    return token
  }

  private narrow(token: Credential): Credential {
    const { random, world } = this
    const { text, prefixes = [] } = token
    if (random.chance(0.35)) {
      return { ...token, text: narrowToken(text, { readOnly: true }), isReadOnly: true }
    }
    if (random.chance(0.6)) {
      const prefix = pick(random, PREFIXES)
      return { ...token, text: narrowToken(text, { prefix }), prefixes: [...prefixes, prefix] }
    }
    const expiresAtMs = world.wallMs + random.below(4_000)
    const expiresWallMs = Math.min(token.expiresWallMs!, expiresAtMs)
    return { ...token, text: narrowToken(text, { expiresAtMs }), expiresWallMs }
  }

  private async revoke(token: Credential): Promise<void> {
    const call = this.client.access.revokeToken(token.text, EDIT)
    lower([token], 'endedEpoch', await this.world.edit(`revoke-token of ${token.user}`, [], call))
  }

  private newPassword(user: string): Credential {
    this.passwords += 1
    const text = `password ${this.passwords} of ${user}`
    const credential: Credential = { kind: 'password', user, text, validity: lasting() }
    this.world.credentials.push(credential)
    return credential
  }

  private credentialsOf(user: string, kind?: Credential['kind']): Credential[] {
    return this.world.credentials.filter(
      (each) => each.user === user && each.kind === (kind ?? each.kind),
    )
  }

  private drawGrant(): Grant {
    return { kind: pick(this.random, KINDS), prefix: pick(this.random, PREFIXES) }
  }
}

function lower(
  credentials: readonly Credential[],
  field: keyof Credential['validity'],
  epoch: number,
): void {
  for (const { validity } of credentials) validity[field] = Math.min(validity[field], epoch)
}
