import type { AccessAnswer, AccessEdit, GrantKind, UserRule } from '@cassiopeia/protocol'
import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import type { Login } from '../../../src/cluster/access/login'
import { withCluster } from '../../node/support'

export const SECRET = 'a secret that is long enough'
export const ORIGIN = { protocol: 'native', remote: '127.0.0.1:5000' } as const

export function grant(kind: GrantKind, prefix = ''): UserRule {
  return { do: 'grant', kind, prefix: Buffer.from(prefix) }
}

/** A simulated cluster with a secret, called below its protocols. */
export class AccessWorld {
  constructor(readonly cluster: SimulatedCluster) {}

  /** Without a login the call is the root user's. */
  start<Answer>(method: string, params: unknown, login?: Login, index = 0): Promise<Answer> {
    const node = this.cluster.node(index)
    const caller = login ?? node.access.rootLogin(ORIGIN)
    return node.onClientCall(method, params, node.nowMs() + 8_000, caller) as Promise<Answer>
  }

  call<Answer>(method: string, params: unknown, login?: Login, index = 0): Promise<Answer> {
    return this.cluster.run(this.start<Answer>(method, params, login, index))
  }

  edit(edit: AccessEdit, index = 0): Promise<AccessAnswer> {
    return this.call('access', edit, undefined, index)
  }

  /** Adds a user whose password is its name backwards. */
  add(name: string, ...rules: UserRule[]): Promise<AccessAnswer> {
    const password = { do: 'add-password', password: passwordOf(name) } as const
    return this.edit({ do: 'add-user', name, rules: [password, ...rules] })
  }

  logIn(user: string | undefined, password = passwordOf(user!), index = 0): Promise<Login> {
    return this.cluster.run(async () =>
      this.cluster.node(index).access.logIn({ user, password }, ORIGIN),
    )
  }
}

export function passwordOf(name: string): string {
  return [...name].reverse().join('')
}

export async function withAccess(
  body: (world: AccessWorld, cluster: SimulatedCluster) => Promise<void>,
  { nodes = 3, node = {} }: Pick<SimulatedClusterOptions, 'nodes' | 'node'> = {},
): Promise<void> {
  const options = { nodes, seed: 31, node: { secret: SECRET, partitionBits: 10, ...node } }
  await withCluster(options, (cluster) => body(new AccessWorld(cluster), cluster))
}
