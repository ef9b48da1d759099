/** What the SDKs of this version and of the previous release must do with lanes. */
import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { parseAddress } from '@cassiopeia/protocol'
import type { Released } from '../../formats/released'
import { CLIENT_DEADLINES, until } from '../../integration/world'
import type { Load } from '../upgrade/journal'
import { all, type Site } from '../upgrade/site'

type Sdk = Released['sdk']

/** The only contact point is a machine that gives connections to its lanes by turns. */
async function connect({ cluster, cleanup }: Site, sdk: Sdk) {
  const login = { contactPoints: [cluster.addresses[1]!], secret: cluster.secret! }
  const client = new sdk.CassioClient({ ...login, ...CLIENT_DEADLINES })
  cleanup.add(() => client.disconnect())
  await client.connect()
  return client
}

export async function sdkLoad(site: Site, name: string, sdk: Sdk): Promise<Load> {
  const [client, prefix] = [await connect(site, sdk), `sdk/${name}/`]
  return {
    name: `SDK of ${name}`,
    pauseMs: 500,
    async write(n) {
      await client.set(`${prefix}${n}`, n)
      assert.equal(await client.get(`${prefix}${n}`), n)
    },
    read: async () => (await all(client.scan<number>({ prefix }))).map(({ value }) => value),
  }
}

export async function checkBlockedPorts(site: Site, sdk: Sdk): Promise<void> {
  const contact = site.cluster.addresses[1]!
  const unblock = allowOnly(parseAddress(contact).port)
  const reached = new Set<string>()
  try {
    while (reached.size < 2) {
      const client = await until('the contact point leads to another lane', async () => {
        const each = await connect(site, sdk)
        const { nodeId } = await each.status(contact)
        return reached.has(nodeId) ? void (await each.disconnect()) : reached.add(nodeId) && each
      })
      for (let n = 0; n < 10; n += 1) {
        await client.set(`blocked/${n}`, reached.size)
        assert.equal(await client.get(`blocked/${n}`), reached.size)
      }
      assert.equal((await all(client.scan({ prefix: 'blocked/' }))).length, 10)
      assert.equal(await client.increment('blocked/0'), reached.size + 1)
      assert.equal((await client.sql.query('SELECT * FROM adults')).length, 1)
      await client.disconnect()
    }
  } finally {
    unblock()
  }
}

/** Like a firewall, leaves this process's new connections to other ports without an answer. */
function allowOnly(port: number): () => void {
  const real = Socket.prototype.connect
  Socket.prototype.connect = function (this: Socket, ...given: unknown[]) {
    const [target] = given.flat()
    const isAllowed = (Object(target).port ?? target) === port
    return isAllowed ? Reflect.apply(real, this, given) : Object.assign(this, { connecting: true })
  }
  return () => {
    Socket.prototype.connect = real
  }
}
