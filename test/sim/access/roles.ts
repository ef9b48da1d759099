import type { CassioClient, GrantRequest } from '@cassiopeia/client'
import { type CqlConnection, CqlError, CqlErrorCode, CqlLevel, loadClient } from '@cassiopeia/cql'
import type { KeyedRandom } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { type Credential, count, KINDS, PREFIXES, type Session, TWIN } from './history'
import { type AccessWorld, EDIT, lasting, pick, ROOT } from './world'

/** A user that has all its permissions from roles. */
export const MEMBER: Credential = {
  kind: 'password',
  user: 'dee',
  text: 'the password of dee',
  validity: lasting(),
}
export const ROLE_MACHINES = ['roles', 'member', 'member-cql', 'rival-0', 'rival-1'] as const

const ROLES = ['r1', 'r2'] as const
/** Has Redis' rules `~* +@read`: a grant to write, with writing withheld. */
const VIEWER = 'viewer'
const STATEMENTS = {
  select: 'SELECT * FROM default.t WHERE k = 1',
  insert: 'INSERT INTO default.t (k) VALUES (1)',
} as const

/** Changes roles and their members, and uses them by CQL. No other part edits these users. */
export class Roles {
  private readonly client: CassioClient
  private readonly random: KeyedRandom
  /** The grants that may exist, by their facts. */
  private readonly given = new Map<string, readonly [string, GrantRequest]>()
  private readonly asked = new Set<string>()

  constructor(private readonly world: AccessWorld) {
    this.client = world.client({ machine: 'roles', credential: ROOT, beginMs: world.nowMs })
    this.random = world.simulation.random('roles')
  }

  async begin(): Promise<void> {
    const { client, world } = this
    await client.connect()
    await this.withCql('roles', ROOT, (cql) =>
      cql.query('CREATE TABLE default.t (k int PRIMARY KEY)'),
    )
    await client.access.addUser(MEMBER.user, { ...EDIT, password: MEMBER.text })
    for (const role of ROLES) await client.access.addUser(role, { ...EDIT, isEnabled: false })
    const node = world.cluster.node(0)
    const rules = [
      { do: 'grant', kind: 'write', prefix: Buffer.alloc(0) },
      { do: 'allow', categories: ['read'] },
    ]
    const edit = { do: 'set-user', name: VIEWER, rules }
    await node.onClientCall('access', edit, node.nowMs() + EDIT.timeoutMs, node.access.own)
    await this.change('grant', MEMBER.user, { kind: 'role', prefix: 'r1' })
    await this.change('grant', 'r1', { kind: 'role', prefix: 'r2' })
    await this.change('grant', 'r2', { kind: 'read-table', prefix: '', keyspace: '*' })
  }

  async run(): Promise<void> {
    const { world, random } = this
    const repeat = async (step: () => Promise<unknown>) => {
      while (!world.isOver) {
        await step()
        await world.simulation.sleep(random.below(600))
      }
    }
    await Promise.all([() => this.edit(), () => this.useTable(), () => this.race()].map(repeat))
    await this.client.disconnect()
  }

  private edit(): Promise<unknown> {
    const { random, given } = this
    const role = pick(random, ROLES)
    if (random.chance(0.1)) return this.createAgain(role)
    if (random.chance(0.3) && given.size > 0) {
      return this.change('revoke', ...pick(random, [...given.values()]))
    }
    if (random.chance(0.4)) {
      const prefix = pick(random, [...ROLES, VIEWER])
      return this.change('grant', pick(random, [MEMBER.user, role]), { kind: 'role', prefix })
    }
    const kind = pick(random, [...KINDS, 'read-table', 'write-table'] as const)
    const prefix = pick(random, kind.endsWith('table') ? ['', 't'] : PREFIXES)
    return this.change('grant', role, { kind, prefix, keyspace: pick(random, ['*', undefined]) })
  }

  private change(verb: 'grant' | 'revoke', name: string, grant: GrantRequest): Promise<unknown> {
    const fact = `${name}${grant.keyspace ? ' *' : ''} ${grant.kind} ${grant.prefix}`
    this.asked.add(fact)
    if (verb === 'grant') this.given.set(fact, [name, grant])
    else this.given.delete(fact)
    const call = this.client.access[verb](name, grant, EDIT)
    return this.world.edit(`${verb} ${fact}`, [[fact, verb === 'grant']], call)
  }

  private async createAgain(role: string): Promise<void> {
    const { world, client } = this
    const lost = [...this.asked].filter((fact) => fact.split(' ').includes(role))
    for (const fact of lost) this.given.delete(fact)
    const wants = lost.map((fact) => [fact, false] as const)
    await world.edit(`remove ${role}`, wants, client.access.removeUser(role, EDIT))
    await world.edit(`add ${role}`, [], client.access.addUser(role, { ...EDIT, isEnabled: false }))
  }

  /** The member keeps one connection for some seconds, while its roles change. */
  private useTable(): Promise<void> {
    const { world, random } = this
    return this.withCql('member-cql', MEMBER, async (cql, session) => {
      for (let left = 20; left > 0 && !world.isOver && !cql.isClosed; left--) {
        const [verb, beginMs] = [pick(random, ['select', 'insert'] as const), world.nowMs]
        const outcome = await outcomeOf(cql.execute(STATEMENTS[verb]))
        world.history.requests.push({
          session,
          verb,
          key: 't',
          beginMs,
          endMs: world.nowMs,
          outcome,
        })
        count(world.history, `${verb} ${outcome}`)
        await world.simulation.sleep(random.below(300))
      }
    })
  }

  /**
   * Two administrators create one role with different passwords, and then grant two roles to each
   * other. `checkRoles` judges the maps that result.
   */
  private race(): Promise<void> {
    const steps: readonly ((own: number) => string)[] = [
      (own) => `CREATE ROLE IF NOT EXISTS ${TWIN}0 WITH PASSWORD = 'password ${own}'`,
      () => `CREATE ROLE IF NOT EXISTS ${TWIN}1`,
      (own) => `GRANT ${TWIN}${own} TO ${TWIN}${1 - own}`,
      () => `DROP ROLE ${TWIN}0`,
    ]
    return this.withCql('rival-0', ROOT, (first) =>
      this.withCql('rival-1', ROOT, async (second) => {
        for (const step of steps) {
          const both = [first, second].map((cql, own) => outcomeOf(cql.query(step(own))))
          const outcomes = (await Promise.all(both)).sort().join(' and ')
          count(this.world.history, `rivals ${step(0).split(' ')[0]} ${outcomes}`)
        }
      }),
    )
  }

  /** Gives `use` a connection to some node, unless the login fails. */
  private async withCql(
    machine: string,
    credential: Credential,
    use: (cql: CqlConnection, session: Session) => Promise<unknown>,
  ): Promise<void> {
    const { world } = this
    const pinned = pick(this.random, world.cluster.contactPoints)
    const session = { machine, credential, beginMs: world.nowMs, pinned }
    const [ports, address] = [world.cluster.clientPorts(machine), parseAddress(pinned)]
    const opening = loadClient().CqlConnection.open(ports, address, {
      username: credential.user,
      password: credential.text,
      tls: { context: ports.network.tls!.context({ ca: world.ca }), name: address.host },
      level: CqlLevel.ONE,
    })
    if ((await outcomeOf(opening)) !== 'ok') return
    const cql = await opening
    await use(cql, session).finally(() => cql.close())
  }
}

async function outcomeOf(work: Promise<unknown>): Promise<string> {
  try {
    await work
    return 'ok'
  } catch (error) {
    if (error instanceof loadClient().CqlConnectionError) return 'failed'
    if (!(error instanceof CqlError) || error.code === CqlErrorCode.server) throw error
    if (error.code === CqlErrorCode.unauthorized) return 'CASSIO_FORBIDDEN'
    return error.code === CqlErrorCode.invalid ? 'refused' : 'failed'
  }
}
