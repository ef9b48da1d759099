import { testSeeds } from '../../../../test/seed'
import { grant, passwordOf, withAccess } from '../../../kv/test/cluster/access/support'
import { SeededRandom } from '../../../protocol/test/support'
import { ANY_SIZE } from '../any-size'
import { type Reply, SimHost } from '../world'

/**
 * Random calls to one agent, compared with a model of what Consul lists. Each step takes a second:
 * the calls come first, the comparison follows at `COMPARE_MS`, and all delays end after that.
 */
const STEPS = 120
const COMPARE_MS = 300
const TICK_MS = 100
const TTL_MS = 4_400
const REMOVE_MS = 3_400

const SERVICES = ['a', 'b']
const CHECKS = ['x', 'y', 'z']
const WORDS = { passing: 'pass', warning: 'warn', critical: 'fail' } as const
/** From the best to the worst. */
const STATUSES = ['passing', 'warning', 'critical'] as const
/** Stands for the host where a service's id is expected. */
const HOST = ''

interface Check {
  readonly owner: string
  /** Whether the check came in the body of its service. */
  readonly isInBody: boolean
  readonly isTtl: boolean
  readonly removes: boolean
  status: (typeof STATUSES)[number]
  silentMs: number
  criticalMs: number
}

type Call = readonly [path: string, status: number, body?: object]

class Model {
  readonly tags = new Map<string, string[]>()
  readonly checks = new Map<string, Check>()
  readonly maintained = new Set<string>()

  constructor(private readonly random: SeededRandom) {}

  /** Chooses a call, and applies it to the model. */
  next(): Call {
    const { random, checks, tags } = this
    const [service, id] = [random.pick(SERVICES), random.pick(CHECKS)]
    const owner = random.chance(0.25) ? HOST : service
    const exists = owner === HOST || tags.has(owner)
    const dice = random.below(20)
    if (dice < 5) return this.register(service)
    if (dice < 6) {
      // The agent may not write `db`. After the refusal the delays of the service begin again.
      for (const each of checks.values()) {
        if (each.owner === service) Object.assign(each, { silentMs: 0, criticalMs: 0 })
      }
      return ['service/register?replace-existing-checks', 403, { ID: service, Name: 'db' }]
    }
    if (dice < 7) return [`service/deregister/${service}`, this.remove(service) ? 200 : 404]
    if (dice < 9) return [`check/deregister/${id}`, checks.delete(id) ? 200 : 404]
    if (dice < 12) {
      const fields = exists ? this.define(id, owner, false) : { TTL: '1s' }
      return ['check/register', exists ? 200 : 400, { ...fields, Name: id, ServiceID: owner }]
    }
    if (dice < 14) {
      const enable = exists && random.chance(0.25)
      this.maintained[enable ? 'add' : 'delete'](owner)
      for (const each of checks.values()) if (this.isMaintained(each.owner)) each.criticalMs = 0
      const path = owner === HOST ? 'maintenance' : `service/maintenance/${owner}`
      return [`${path}?enable=${enable}`, exists ? 200 : 404]
    }
    const [check, status] = [checks.get(id), random.pick(STATUSES)]
    if (check?.isTtl) Object.assign(check, { status, silentMs: 0 })
    if (check?.isTtl && status !== 'critical') check.criticalMs = 0
    return [`check/${WORDS[status]}/${id}`, check ? (check.isTtl ? 200 : 400) : 404]
  }

  pass(ms: number): void {
    for (let at = 0; at < ms; at += TICK_MS) {
      for (const check of this.checks.values()) {
        // Unlike in Consul, a service is not removed during maintenance.
        const isDue = check.status === 'critical' && !this.isMaintained(check.owner)
        check.criticalMs = isDue ? check.criticalMs + TICK_MS : 0
        check.silentMs += TICK_MS
        if (check.isTtl && check.silentMs >= TTL_MS) check.status = 'critical'
        if (check.removes && check.criticalMs >= REMOVE_MS) this.remove(check.owner)
      }
    }
  }

  listing() {
    const instances = [...this.tags].map(([id, tags]) => {
      const own = [...this.checks.values()].filter(({ owner }) => owner === id || owner === HOST)
      const worst = Math.max(0, ...own.map(({ status }) => STATUSES.indexOf(status)))
      return `${id} ${tags} ${this.isMaintained(id) ? 'critical' : STATUSES[worst]}`
    })
    const checks = [...this.checks].map(([id, { owner, status }]) => `${id} ${owner} ${status}`)
    for (const id of this.maintained) {
      checks.push(`${id ? `_service_maintenance:${id}` : '_node_maintenance'} ${id} critical`)
    }
    return { instances: instances.sort(), checks: checks.sort() }
  }

  private register(service: string): Call {
    const { random, checks } = this
    const isFree = (id: string) => (checks.get(id)?.owner ?? service) === service
    const ids = CHECKS.filter((id) => isFree(id) && random.chance(0.4))
    const replaces = random.chance(0.25)
    for (const [id, { owner, isInBody }] of checks) {
      // Unlike in Consul, the checks of a body replace those of the previous body.
      const isReplaced = replaces || (isInBody && ids.length > 0)
      if (owner === service && isReplaced && !ids.includes(id)) checks.delete(id)
    }
    const Tags = [random.pick(['v1', 'v2'])]
    this.tags.set(service, Tags)
    const Checks = ids.map((id) => this.define(id, service, true))
    const path = `service/register?replace-existing-checks=${replaces}`
    return [path, 200, { ID: service, Name: 'web', Tags, Checks }]
  }

  /** Registers a check. It keeps its status if it keeps its owner. @returns its fields. */
  private define(id: string, owner: string, isInBody: boolean): object {
    const { random, checks } = this
    const [isTtl, removes] = [random.chance(0.85), owner !== HOST && random.chance(0.5)]
    const Status = random.pick(STATUSES)
    const before = checks.get(id)?.owner === owner ? checks.get(id) : undefined
    const status = isTtl ? (before?.status ?? Status) : 'passing'
    checks.set(id, { owner, isInBody, isTtl, removes, status, silentMs: 0, criticalMs: 0 })
    return {
      CheckID: id,
      ...(isTtl ? { TTL: `${TTL_MS}ms`, Status } : { HTTP: 'http://localhost:8080/' }),
      ...(removes && { DeregisterCriticalServiceAfter: `${REMOVE_MS}ms` }),
    }
  }

  private remove(service: string): boolean {
    for (const [id, { owner }] of this.checks) if (owner === service) this.checks.delete(id)
    this.maintained.delete(service)
    return this.tags.delete(service)
  }

  private isMaintained(service: string): boolean {
    return this.maintained.has(service) || this.maintained.has(HOST)
  }
}

async function listingOf(host: SimHost) {
  const lines = async (path: string, line: (item: Reply['json']) => string) =>
    Object.values((await host.ask(`GET /v1/${path}`)).json)
      .map(line)
      .sort()
  return {
    instances: await lines(
      'health/checks/web',
      (each) => `${each.ServiceID} ${each.ServiceTags} ${each.Status}`,
    ),
    checks: await lines(
      'agent/checks',
      (each) => `${each.CheckID} ${each.ServiceID} ${each.Status}`,
    ),
  }
}

testSeeds('consul: random registrations and reports: the lists match a model', 2, (seed) =>
  withAccess(async (world, cluster) => {
    const grants = [grant('read', ''), grant('write', 'services/web/'), grant('write', 'hosts/')]
    await world.add('web', ...grants)
    const host = new SimHost(cluster, 'h1')
    const tls = { ca: await cluster.run(cluster.ca()) }
    const login = { user: 'web', password: passwordOf('web'), tls }
    let agent = await host.agent({ directory: '/agent' }, login)
    await cluster.advance(2_000)
    const random = new SeededRandom(seed)
    const model = new Model(random)
    const history: string[] = []
    for (let step = 0; step < STEPS; step += 1) {
      const startMs = host.ports.clock.monotonicMs()
      const reach = (ms: number) => cluster.advance(startMs + ms - host.ports.clock.monotonicMs())
      const confirm = (actual: unknown, expected: unknown) => {
        const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)]
        if (got === wanted) return
        throw new Error(`${history.slice(-20).join('\n')}\n${step}: got ${got}, not ${wanted}`)
      }
      const restarts = random.chance(0.03)
      if (restarts) {
        history.push(`${step}: restart`)
        await cluster.run(agent.close())
        agent = await host.agent({ directory: '/agent' }, login)
        for (const check of model.checks.values()) check.criticalMs = 0
      }
      for (let calls = restarts ? 0 : random.below(4); calls > 0; calls -= 1) {
        const [path, status, body] = model.next()
        history.push(`${step}: ${path} ${JSON.stringify(body) ?? ''}`)
        confirm((await host.ask(`PUT /v1/agent/${path}`, body)).status, status)
      }
      await reach(COMPARE_MS)
      confirm(await listingOf(host), model.listing())
      await reach(1_000)
      model.pass(1_000)
    }
  }, ANY_SIZE),
)
