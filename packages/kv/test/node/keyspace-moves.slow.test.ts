import { RespClient } from '../../../redis/test/resp-client'
import { TwoPhaseCommit } from '../../src/replication/transactions/two-phase-commit'
import { askerOf, expectCells, numbered, QUICK } from '../services/collections/support'
import { connectClient, withCluster } from './support'

afterEach(() => jest.restoreAllMocks())

test('keyspaces: dropped with the locks of a RENAME, and moved: its collections return whole', () =>
  withCluster({ nodes: 2, seed: 1, node: { ...QUICK, replicationFactor: 1 } }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('shop', { hashTags: true, ttlMs: 3_600_000 }))
    const [ask, doomed] = [await askerOf(cluster), await RespClient.dial(cluster, 1)]
    await ask('SELECT', 'shop')
    await cluster.run(doomed.ask('SELECT', 'shop'))
    await ask('RPUSH', '{a}old', ...numbered(20))
    await ask('RPUSH', '{b}new', ...numbered(5))
    await cluster.advance(200)
    const commits = TwoPhaseCommit.prototype as unknown as Record<string, () => unknown>
    const stuck = jest.spyOn(commits, 'finish').mockReturnValue(new Promise(() => {}))
    doomed.ask('RENAME', '{a}old', '{b}new').catch(() => {})
    await cluster.advance(200)
    expect(stuck).toHaveBeenCalledTimes(1)
    stuck.mockRestore()

    await cluster.run(client.keyspaces.drop('shop'))
    await cluster.run(cluster.drain(1), 60_000)
    await cluster.run(client.keyspaces.undrop('shop'))
    await cluster.run(client.disconnect())

    // The elements of the overwritten list go. The other one keeps its own, and its first cell.
    await expectCells(cluster, 20 + 1)
    await ask('SELECT', 'shop')
    expect(await ask('LRANGE', '{b}new', 0, -1)).toEqual(numbered(20))
    expect(await ask('EXISTS', '{a}old')).toBe(0)
    expect(await ask('TTL', '{b}new')).toBeGreaterThan(3_000)
  }))
