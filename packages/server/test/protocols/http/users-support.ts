import { withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { type Answer, ask } from './http-client'

export const SECRET = 'a secret that is long enough'
export const PASSWORD = 'pass:wörd'

export type Headers = Readonly<Record<string, string>>

export const bearer = (token: string): Headers => ({ Authorization: `Bearer ${token}` })
export const ROOT = bearer(SECRET)

export function basic(user: string, password = PASSWORD): Headers {
  return { Authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` }
}

/** Sends a request such as 'GET /v1/users'. A body that is not text is sent as JSON. */
export type Send = (
  headers: Headers,
  line: string,
  body?: unknown,
  node?: number,
) => Promise<Answer>

export const jsonOf = ({ body }: Answer) => JSON.parse(body)

/** @param users The grants of each user, such as 'write orders/' or 'metrics'. */
export async function withUsers(
  users: Readonly<Record<string, readonly string[]>>,
  run: (send: Send, cluster: SimulatedCluster) => Promise<void>,
  options: Partial<Parameters<typeof withCluster>[0]> = {},
): Promise<void> {
  const all = { nodes: 1, seed: 'http users', node: { secret: SECRET }, ...options }
  await withCluster(all, async (cluster) => {
    const send: Send = (headers, line, given = '', node = 0) => {
      const [method, path] = line.split(' ')
      const body = typeof given === 'string' ? given : JSON.stringify(given)
      return ask(cluster, method!, path!, { headers, body, node })
    }
    for (const [name, grants] of Object.entries(users)) {
      const user = { name, password: PASSWORD, grants: grants.map(grantOf) }
      expect(await send(ROOT, 'POST /v1/users', user)).toMatchObject({ status: 201 })
    }
    await run(send, cluster)
  })
}

export function grantOf(text: string): object {
  const [kind, prefix] = text.split(' ')
  return { kind, prefix }
}
