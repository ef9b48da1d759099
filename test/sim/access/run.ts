import { createHmac } from 'node:crypto'
import type { CassioClient } from '@cassiopeia/client'
import { type Connection, KeyedRandom, type Ports, sleep } from '@cassiopeia/env'
import { NO_USERS } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { SimProcess } from '../../../packages/env/src/sim/sim-process'
import { SimTlsConnection } from '../../../packages/env/src/sim/sim-tls-connection'
import { Node } from '../../../packages/kv/src/node/node'
import { insideOf } from '../../inside'
import { byTier } from '../../tiers'
import { replace } from '../planted/planted-bug'
import { Administrator } from './administrator'
import { Caller } from './caller'
import { check } from './checkers'
import { type AccessHistory, DAY_MS, type Session, STEADY, USERS } from './history'
import { Nemesis } from './nemesis'
import { MEMBER, ROLE_MACHINES, Roles } from './roles'
import { AccessWorld, ROOT, SECRET } from './world'

/**
 * One seeded run of a cluster with a secret, over simulated TLS. Its parts:
 *
 * - `Administrator` changes users, grants, tokens and the TLS mode;
 * - `Caller`s log in with current and outdated credentials, and ask for any key;
 * - `Roles` changes roles, also by two administrators at the same time, and has a caller by CQL;
 * - `Nemesis` causes faults meanwhile;
 * - `check` judges each answer by the cluster maps that the nodes had at that time.
 */

const CALLERS = 6
const CHAOS_MS = byTier(10_000, 25_000)
/** After this time without faults, all requests must succeed. */
const HEALING_MS = 10_000
/** Longer than a handshake may take. */
const CLOSING_MS = 6_000

/** How long a real hash of a password takes. */
const HASH_MS = 40

export async function runAccessWorld(seed: number): Promise<AccessHistory> {
  const restore = hashCheaply()
  try {
    return await runAndCheck(seed)
  } finally {
    restore()
  }
}

/**
 * Lets hashes of passwords take virtual time, in which users may change, instead of half of the
 * run's processor time. @returns a function that ends this.
 */
function hashCheaply(): () => void {
  return replace(
    SimProcess,
    'newPorts',
    (newPorts) =>
      function (this: SimProcess): Ports {
        const ports: Ports = newPorts.call(this)
        const scrypt: Ports['scrypt'] = async (password, salt, bytes) => {
          await sleep(ports.timers, HASH_MS)
          return createHmac('sha512', salt).update(password).digest().subarray(0, bytes)
        }
        return { ...ports, scrypt }
      },
  )
}

async function runAndCheck(seed: number): Promise<AccessHistory> {
  const random = new KeyedRandom(seed, 'access world')
  const cluster = await startCluster({
    nodes: 3 + random.below(2),
    simulated: true,
    seed: `access ${seed}`,
    node: { secret: SECRET, partitionBits: 10 },
  })
  const { simulation } = cluster
  const { clock, network } = cluster.clientPorts('admin')
  const history: AccessHistory = {
    maps: new Map(),
    epochs: new Map(),
    edits: [],
    requests: [],
    jumps: [],
    startWallMs: clock.wallMs() - simulation.nowMs,
    violations: [],
    counts: new Map(),
  }
  const world = new AccessWorld(cluster, history, await network.tls!.authorities([SECRET]))
  const callers = Array.from({ length: CALLERS }, (_, index) => `caller-${index}`)
  for (const name of [...callers, 'steady-0', 'steady-1', 'probe', 'stalled', ...ROLE_MACHINES]) {
    simulation.process(name, { skewMs: (random.below(3) - 1) * DAY_MS })
  }
  const stopRecording = recordMaps(world)
  try {
    await cluster.run(() => live(world, callers), 600_000)
  } finally {
    stopRecording()
  }
  for (const { message } of cluster.fatalErrors) {
    if (!message.includes('removed from the cluster')) history.violations.push(`fatal: ${message}`)
  }
  await cluster.close()
  check(history)
  return history
}

async function live(world: AccessWorld, callers: readonly string[]): Promise<void> {
  const administrator = new Administrator(world)
  const steady = await administrator.begin()
  const sessions = steady.map((credential, index): Session => {
    return { machine: `steady-${index}`, credential, beginMs: world.nowMs }
  })
  const roles = new Roles(world)
  await roles.begin()
  sessions.push({ machine: 'member', credential: MEMBER, beginMs: world.nowMs })
  const clients = sessions.map((session) => world.client(session))
  await Promise.all(clients.map((client) => client.connect()))
  const faults = new Nemesis(world, steady).run(world.nowMs + CHAOS_MS).finally(() => {
    world.isOver = true
  })
  await Promise.all([
    faults,
    administrator.run(),
    roles.run(),
    ...callers.map((machine) => new Caller(world, machine).run()),
    ...sessions.map((each, index) => new Caller(world, each.machine).stay(clients[index]!, each)),
  ])
  await world.simulation.sleep(HEALING_MS)
  for (const client of clients.slice(0, steady.length)) {
    await world.demand('liveness', 'a set by a client that has stayed', client.set(STEADY, 1))
  }
  await checkNewLogins(world, administrator)
  await checkWrites(world, administrator.client)
  await Promise.all([administrator.client, ...clients].map((client) => client.disconnect()))
  await world.simulation.sleep(CLOSING_MS)
  checkConnections(world)
}

/** Records each map that a node begins to use. @returns a function that ends this. */
function recordMaps(world: AccessWorld): () => void {
  const { maps, epochs } = world.history
  return replace(
    Node,
    'onView',
    (onView) =>
      function (this: Node, view: Parameters<Node['onView']>[0]) {
        const { epoch, access = NO_USERS } = view.map
        const members = view.everyone.map((seat) => view.addressOf(seat))
        if (!maps.has(epoch)) maps.set(epoch, { access, members, firstMs: world.nowMs })
        const address = view.addressOf(view.ownIndex) ?? this.address
        epochs.set(address, [...(epochs.get(address) ?? []), { fromMs: world.nowMs, epoch }])
        onView.call(this, view)
      },
  )
}

/** Users can be changed again, and each node serves them as soon as the command has ended. */
async function checkNewLogins(world: AccessWorld, administrator: Administrator): Promise<void> {
  for (const credential of [await administrator.renew(USERS[0]), ROOT]) {
    for (const pinned of world.running.map((index) => world.addressOf(index))) {
      const client = world.client({ machine: 'probe', credential, beginMs: world.nowMs, pinned })
      const call = client.connect().then(() => client.set('last', 1, { consistency: 'ALL' }))
      await world.demand('liveness', `a set by ${credential.user} at ${pinned}`, call)
      await client.disconnect()
    }
  }
}

async function checkWrites({ writes, history }: AccessWorld, client: CassioClient): Promise<void> {
  const stored = new Set<unknown>()
  for await (const { key, value } of client.scan()) if (key === value) stored.add(key)
  for (const [key, { isStored }] of writes) {
    if (isStored === undefined || isStored === stored.has(key)) continue
    history.violations.push(
      `${isStored ? 'acknowledged-write-lost' : 'refused-write-stored'}: ${key}`,
    )
  }
}

/** What a node keeps for its connections. These fields are private. */
interface ServicesInside {
  readonly acceptor: {
    readonly visitors: ReadonlySet<{ connection: Connection; inbound?: object }>
  }
  readonly access: { readonly followers: ReadonlyMap<unknown, unknown> }
}

/**
 * All clients have gone. A node may keep encrypted connections of other nodes, and those that have
 * sent nothing: a simulated dial that is given up just before it opens sends no reset.
 */
function checkConnections({ cluster, running, history, open }: AccessWorld): void {
  for (const { local } of open) history.violations.push(`left-open: the client at ${local}`)
  for (const index of running) {
    const { acceptor, access } = insideOf(cluster.node(index)) as unknown as ServicesInside
    const left = [...acceptor.visitors]
      .filter(({ connection, inbound }) => inbound || connection instanceof SimTlsConnection)
      .filter(({ connection }) => !connection.channel || !connection.remote.startsWith('node-'))
      .map(({ connection }) => connection.remote)
    if (left.length + access.followers.size === 0) continue
    history.violations.push(
      `left-open: node ${index} has ${access.followers.size} logins, and [${left}]`,
    )
  }
}
