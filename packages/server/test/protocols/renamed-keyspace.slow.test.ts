import type { KeyspaceEdit } from '@cassiopeia/protocol'
import { insideOf } from '../../../../test/inside'
import { KeyService } from '../../../kv/src/services/keys/key-service'
import { AccessWorld } from '../../../kv/test/cluster/access/support'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { WireClient } from '../../../kv/test/node/wire-client'
import { type Internal, partsOf } from '../../../kv/test/replication/transactions/internals'
import { Caller } from '../../../redis/test/permissions/support'
import { encodeRequest, RespClient } from '../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../src'
import { createKeyspaces } from './keyspace-support'

const REFUSED = expect.stringContaining('CASSIO_NO_KEYSPACE')
const OPTIONS = { seed: 1, node: { partitionBits: 10 } }

/** Gives the name `shop` to a new keyspace, and restores the old one as `archive`. */
async function replaceShop(cluster: SimulatedCluster, node = 0): Promise<void> {
  const edits: KeyspaceEdit[] = [
    { action: 'drop', name: 'shop' },
    { action: 'create', name: 'shop' },
    { action: 'undrop', name: 'shop', as: 'archive' },
  ]
  for (const edit of edits) await new AccessWorld(cluster).call('keyspaces', edit, undefined, node)
}

async function select(cluster: SimulatedCluster, name: string, node = 0): Promise<Caller> {
  const caller = new Caller(await RespClient.dial(cluster, node), cluster)
  await caller.expect([`SELECT ${name}`, 'OK'])
  return caller
}

/** Sends the head of an HTTP request. */
async function begin(cluster: SimulatedCluster, line: string, bodyBytes = 0, node = 0) {
  const address = cluster.contactPoints[node]!
  const wire = await WireClient.dial(cluster.simulation, address)
  const headers = `Host: ${address}\r\nConnection: close\r\nContent-Length: ${bodyBytes}`
  wire.write(Buffer.from(`${line} HTTP/1.1\r\n${headers}\r\n\r\n`))
  return wire
}

function membershipOf(cluster: SimulatedCluster, node: number): Internal {
  return insideOf(cluster.node(node)).membership
}

/** Keeps new maps from a node. @returns a function that gives it the latest, and no other. */
function holdMaps(cluster: SimulatedCluster, node: number, from: number): () => void {
  const membership = membershipOf(cluster, node)
  membership.offer = () => {}
  return () => {
    delete membership.offer
    membership.offer(cluster.node(from).context.view.map)
  }
}

describe('renamed keyspace', () => {
  test('renamed keyspace: clients that chose it by its former name: none reaches it', async () => {
    await withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const [byName, byNumber] = [await select(cluster, 'shop'), await select(cluster, '1')]
      await byName.expect(['SET k old', 'OK'])
      const [queued, oneByOne] = [await select(cluster, 'shop'), await select(cluster, '0')]
      await queued.pipeline(['MULTI', 'SET k new'])
      await oneByOne.pipeline(['MULTI', 'ACL WHOAMI', 'SELECT shop', 'SET k new', 'SELECT 0'])
      const watcher = await select(cluster, 'shop')
      await watcher.expect(['WATCH k', 'OK'])
      const upload = await begin(cluster, 'PUT /v1/keys/k?keyspace=shop', 3)
      await cluster.advance(10)
      await replaceShop(cluster)

      const lines = ['GET k', 'SET k new', 'MSET k new', 'APPEND k new', 'KEYS *', 'FLUSHDB']
      lines.push("EVAL redis.call('del','k') 0")
      for (const caller of [byName, byNumber]) {
        expect(await caller.pipeline(lines)).toEqual(lines.map(() => REFUSED))
      }
      expect(await queued.ask('EXEC')).toEqual(REFUSED)
      expect(String(await oneByOne.ask('EXEC'))).toEqual(REFUSED)
      const guarded = await watcher.pipeline(['SELECT shop', 'MULTI', 'SET k new', 'EXEC'])
      expect(guarded.at(-1)).toEqual(REFUSED)
      upload.write(Buffer.from('new'))
      await upload.untilClosed()
      expect(upload.text).toEqual(REFUSED)

      await byName.expect(['SELECT shop', 'OK'], ['GET k', null], ['SET k new', 'OK'])
      await byNumber.expect(['SELECT 1', 'OK'], ['GET k', 'old'], ['APPEND k er', 5])
    })
  })

  test.each([
    ['the rest of a chain', 'GETEX', 'GETDEL'],
    ['postponed reads', 'GET', 'GET'],
  ])('renamed keyspace: %s of a client that does not read: refused', async (_, name, last) => {
    const node = { ...OPTIONS.node, outputPauseBytes: 100_000 }
    await withCluster({ ...OPTIONS, nodes: 1, node }, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const slow = await select(cluster, 'shop')
      const value = 'v'.repeat(100_000)
      await slow.ask(['SET', 'k', value])
      slow.client.pause()
      const requests = [...Array<string>(50).fill(name), last].map((each) => [each, 'k'])
      slow.client.write(Buffer.concat(requests.map(encodeRequest)))
      await cluster.advance(100)
      await replaceShop(cluster)
      const archive = await select(cluster, 'archive')
      await archive.expect(['SET k archived', 'OK'])
      slow.client.resume()
      const answers = await cluster.run(Promise.all(requests.map(() => slow.client.next())))
      const others = answers.map(String).filter((text) => text !== value)
      expect([...new Set(others)]).toEqual([REFUSED])
      await archive.expect(['GET k', 'archived'])
    })
  })

  const MANY = Array.from({ length: 600 }, (_, i) => `key-${i}`)
  test.each([
    ['FLUSHDB', []],
    ['DEL', MANY],
    ['MSET', MANY.flatMap((key) => [key, 'new'])],
  ])('renamed keyspace: between two steps of %s: the rest is refused', async (name, args) => {
    await withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const caller = await select(cluster, 'shop')
      await caller.ask(['MSET', ...MANY.flatMap((key) => [key, 'old'])])
      // Only below a majority do these commands take several steps.
      await caller.ask('CASSIO.CONSISTENCY ONE')
      // The first writes are reported late, so no request is under way while it is dropped.
      const { writes } = cluster.node(0).context.coordinator as Internal
      const held: (() => void)[] = []
      writes.put = (requester: Internal, ...rest: unknown[]) => {
        const late = Object.create(requester)
        late.onWritten = (...given: unknown[]) => held.push(() => requester.onWritten(...given))
        Object.getPrototypeOf(writes).put.call(writes, late, ...rest)
      }
      // DEL makes atomic changes instead.
      const { update } = KeyService.prototype
      const updates = jest.spyOn(KeyService.prototype, 'update')
      updates.mockImplementation(async function (this: KeyService, ...given) {
        const reply = await update.apply(this, given)
        return new Promise((resolve) => held.push(() => resolve(reply)))
      })
      const answer = caller.client.ask(name, ...args)
      await cluster.advance(200)
      delete writes.put
      updates.mockRestore()
      await replaceShop(cluster)
      for (const report of held) report()
      expect(String(await cluster.run(answer))).toEqual(REFUSED)
      const archive = await select(cluster, 'archive')
      const values = (await archive.ask(['MGET', ...MANY])) as unknown[]
      expect(values.filter((value) => value !== 'old')).toHaveLength(held.length)
    })
  })

  test('renamed keyspace: a node learns of it during requests: none of them succeeds', async () => {
    await withCluster({ ...OPTIONS, nodes: 3 }, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const isLeader = (node: number) => membershipOf(cluster, node).changes.authority.isLeader
      const [late, other] = [0, 1, 2].filter((node) => !isLeader(node)) as [number, number]
      const lines = [
        ...['GET read', 'SET plain new', 'INCR counter', 'RPUSH contended new', 'LPOP list'],
        ...['RENAME from to', "EVAL redis.call('del',KEYS[1]) 1 single", 'FLUSHDB', 'KEYS *'],
        "EVAL return(redis.call('get',KEYS[1])) 1 read",
      ]
      const callers: Caller[] = []
      for (const _ of lines) callers.push(await select(cluster, 'shop', late))
      await callers[0]!.pipeline(['MSET read old from old single old', 'RPUSH list old'])
      const sdk = await connectClient(cluster, { contactPoints: [cluster.contactPoints[late]!] })
      for (const node of [0, 1, 2])
        if (node !== late) cluster.simulation.cut('client', `node-${node}`)
      const shop = sdk.keyspace('shop')
      await cluster.run(shop.get('read'))
      const { context } = cluster.node(late)
      const contended = context.keyspace.named('shop').wholeKey(Buffer.from('contended'))
      const release = holdMaps(cluster, late, other)
      const watch = await begin(cluster, 'GET /v1/watch?keyspace=shop&values=present', 0, late)
      await cluster.advance(500)
      await replaceShop(cluster, other)

      partsOf(cluster, late).serial.noteContended(contended)
      const answers = callers.map(({ client }, i) => client.ask(...lines[i]!.split(' ')))
      const post = await begin(cluster, 'POST /v1/counters/http?keyspace=shop', 0, late)
      // Each node leads some of these keys.
      const calls = Array.from({ length: 12 }, (_, i) => shop.increment(`sdk-${i}`))
      const settled = Promise.allSettled([...calls, shop.transaction((keys) => keys.set('tx', 1))])
      await cluster.advance(20)
      release()
      const texts = (await cluster.run(Promise.all(answers))).map(String)
      const failed = expect.stringMatching(/CASSIO_/)
      expect(texts.map((text, i) => [lines[i], text])).toEqual(lines.map((line) => [line, failed]))
      await cluster.run(settled)
      await post.untilClosed()
      expect(post.text).toEqual(failed)
      await watch.untilClosed()
      expect(watch.text).toEqual(REFUSED)

      // The late node's own replica has taken the plain write, whose outcome is reported as unknown.
      expect(texts[1]).toMatch(/it may have been applied/)
      const archive = await select(cluster, 'archive', other)
      const keys = (await archive.ask('KEYS *')) as string[]
      expect(keys.filter((key) => key !== 'plain').sort()).toEqual([
        'from',
        'list',
        'read',
        'single',
      ])
      await cluster.run(sdk.disconnect())
    })
  })
})
