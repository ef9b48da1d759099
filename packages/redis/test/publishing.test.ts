import { withCluster } from '../../kv/test/node/support'
import { errorText, RespClient } from './resp-client'

describe('resp: publish and subscribe', () => {
  test('resp: messages reach subscribers of every node, once each', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const [one, two, publisher] = await Promise.all(
        [0, 1, 2].map((node) => RespClient.dial(cluster, node)),
      )
      const next = (client: RespClient | undefined) => cluster.run(client!.next())
      one!.write('SUBSCRIBE news other\r\n')
      expect([await next(one), await next(one)]).toEqual([
        ['subscribe', 'news', 1],
        ['subscribe', 'other', 2],
      ])
      expect(await cluster.run(two!.ask('PSUBSCRIBE', 'n*s'))).toEqual(['psubscribe', 'n*s', 1])
      expect(await cluster.run(publisher!.ask('PUBLISH', 'news', 'hello'))).toBe(2)
      expect(await next(one)).toEqual(['message', 'news', 'hello'])
      expect(await next(two)).toEqual(['pmessage', 'n*s', 'news', 'hello'])
      // Any node tells of the clients of all.
      expect(await cluster.run(publisher!.ask('PUBSUB', 'CHANNELS'))).toEqual(['news', 'other'])
      expect(await cluster.run(publisher!.ask('PUBSUB', 'NUMSUB', 'news', 'x'))).toEqual([
        ...['news', 1],
        ...['x', 0],
      ])
      expect(await cluster.run(publisher!.ask('PUBSUB', 'NUMPAT'))).toBe(1)
      expect(await cluster.run(one!.ask('PING'))).toEqual(['pong', ''])
      expect(errorText(await cluster.run(one!.ask('GET', 'a')))).toMatch(/^ERR Can't execute 'get'/)

      one!.write('UNSUBSCRIBE\r\n')
      expect([await next(one), await next(one)]).toEqual([
        ['unsubscribe', 'news', 1],
        ['unsubscribe', 'other', 0],
      ])
      expect(await cluster.run(one!.ask('GET', 'a'))).toBeNull()
      two!.destroy()
      await cluster.advance(100)
      expect(await cluster.run(publisher!.ask('PUBLISH', 'news', 'again'))).toBe(0)
    })
  })

  test('resp: CLIENT LIST: shows subscriptions, transactions and waits as Redis does', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      // The lines are those of Redis 7.0 after the same commands.
      const clients = [
        ['SUBSCRIBE a b|PSUBSCRIBE p*', 'flags=P db=0 sub=2 psub=1 multi=-1'],
        ['HELLO 3|SUBSCRIBE a|MULTI|GET a', 'flags=Px db=0 sub=1 psub=0 multi=1'],
        ['SUBSCRIBE a|UNSUBSCRIBE', 'flags=N db=0 sub=0 psub=0 multi=-1'],
        ['MULTI', 'flags=x db=0 sub=0 psub=0 multi=0'],
        ['MULTI|SET a 1|GET a', 'flags=x db=0 sub=0 psub=0 multi=2'],
        ['MULTI|GET a|FOO|GET a', 'flags=x db=0 sub=0 psub=0 multi=1'],
        ['BLPOP q 0', 'flags=b db=0 sub=0 psub=0 multi=-1'],
      ] as const
      for (const [commands] of clients) {
        const client = await RespClient.dial(cluster)
        client.write(`${commands.replaceAll('|', '\r\n')}\r\n`)
        // Clients are listed in the order in which their first bytes have arrived.
        await cluster.advance(10)
      }
      const asker = await RespClient.dial(cluster)
      await cluster.advance(100)
      const ask = (...words: string[]) => cluster.run(asker.ask(...words))
      const states = async (...words: string[]) =>
        String(await ask(...words)).match(/flags=.*? multi=\S+/g)
      const all = [...clients.map(([, line]) => line), 'flags=N db=0 sub=0 psub=0 multi=-1']
      expect(await states('CLIENT', 'LIST')).toEqual(all)
      expect(await states('CLIENT', 'LIST', 'TYPE', 'pubsub')).toEqual(all.slice(0, 2))
      expect(await states('CLIENT', 'LIST', 'TYPE', 'normal')).toEqual(all.slice(2))
      expect(await states('CLIENT', 'LIST', 'TYPE', 'master')).toBeNull()
      // EXEC runs commands without keys in one way, and those after a commit in another.
      for (const first of ['ECHO', 'INCR']) {
        for (const words of [['MULTI'], [first, 'n'], ['CLIENT', 'INFO']]) await ask(...words)
        expect(await states('EXEC')).toEqual(['flags=x db=0 sub=0 psub=0 multi=2'])
        expect(await states('CLIENT', 'INFO')).toEqual(all.slice(-1))
      }
    })
  })

  test('resp: a message comes while SUBSCRIBE waits for other nodes: it follows the confirmation', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const subscriber = await RespClient.dial(cluster, 0)
      const publisher = await RespClient.dial(cluster, 0)
      cluster.powerCut(2)
      cluster.partition([[0, 1], [2]])
      const confirmed = subscriber.ask('SUBSCRIBE', 'news')
      await cluster.advance(10)
      expect(await cluster.run(publisher.ask('PUBLISH', 'news', 'early'))).toBe(1)
      expect(await cluster.run(confirmed)).toEqual(['subscribe', 'news', 1])
      expect(await cluster.run(subscriber.next())).toEqual(['message', 'news', 'early'])
      // The silent node has been given up, so later subscribers do not wait for it.
      const askedMs = cluster.simulation.nowMs
      await cluster.run(publisher.ask('SUBSCRIBE', 'news'))
      expect(cluster.simulation.nowMs - askedMs).toBeLessThan(10)
    })
  })

  test('resp: keyspace notifications: changes of all kinds, made through any node', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const subscriber = await RespClient.dial(cluster, 0)
      const writer = await RespClient.dial(cluster, 1)
      const next = () => cluster.run(subscriber.next())
      const error = await cluster.run(subscriber.ask('SUBSCRIBE', '__keyevent@0__:lpush'))
      expect(errorText(error)).toContain('"set", "del" and "expired"')
      subscriber.write('PSUBSCRIBE __keyspace@0__:a*\r\nSUBSCRIBE __keyevent@0__:del\r\n')
      expect([await next(), await next()]).toEqual([
        ['psubscribe', '__keyspace@0__:a*', 1],
        ['subscribe', '__keyevent@0__:del', 2],
      ])
      await cluster.run(writer.ask('SET', 'a1', 'x'))
      await cluster.run(writer.ask('HSET', 'a2', 'f', 'v'))
      await cluster.run(writer.ask('SET', 'b', 'x'))
      await cluster.run(writer.ask('DEL', 'a1'))
      const told = (key: string, what: string) => {
        return ['pmessage', '__keyspace@0__:a*', `__keyspace@0__:${key}`, what]
      }
      expect([await next(), await next(), await next(), await next()]).toEqual([
        told('a1', 'set'),
        told('a2', 'set'),
        told('a1', 'del'),
        ['message', '__keyevent@0__:del', 'a1'],
      ])
      const setter = await RespClient.dial(cluster, 0)
      await cluster.run(setter.ask('CONFIG', 'SET', 'notify-keyspace-events', 'Kh'))
      await cluster.run(writer.ask('MSET', 'a1', 'x'))
      await cluster.run(writer.ask('HSET', 'a2', 'f', 'w'))
      expect(await next()).toEqual(told('a2', 'set'))
      // `*` means these channels, too, once a client has asked for them.
      const all = await RespClient.dial(cluster, 0)
      await cluster.run(all.ask('PSUBSCRIBE', '*'))
      await cluster.run(writer.ask('HSET', 'c', 'f', 'v'))
      expect(await cluster.run(all.next())).toEqual(['pmessage', '*', '__keyspace@0__:c', 'set'])
      all.destroy()
      expect(cluster.node(0).watches.size).toBe(1)
      subscriber.destroy()
      await cluster.advance(1_000)
      expect(cluster.node(0).watches.size).toBe(0)
    })
  })
})
