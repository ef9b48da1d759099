import { startCluster } from '../../src'

describe('test clusters: options without effect', () => {
  async function startAndClose(options: object): Promise<void> {
    await (await startCluster({ nodes: 1, ...options })).close()
  }

  test.each<[object, RegExp]>([
    [{ secret: 'hidden' }, /: secret is not an option .* node: \{ secret \}\)$/],
    [{ replicationfactor: 1 }, /node: \{ replicationFactor \}/],
    [{ sead: 7, colour: 1 }, /did you mean seed\?.*colour is not an option \(its options: nodes,/],
    [{ members: ['a:1'] }, /members is not an option \(its options/],
    [{ node: { dataDirectory: '/kept' } }, /sets dataDirectory itself/],
    [{ simulated: false, seed: 7 }, /seed needs simulated: true$/],
  ])('startCluster: %j: refused', async (options, message) => {
    await expect(startAndClose({ simulated: true, ...options })).rejects.toThrow(message)
  })

  test('startCluster: known options, and unknown ones that are undefined: it starts', async () => {
    const node = { replicationFactor: 1, listen: undefined }
    await startAndClose({ simulated: true, seed: 2, tuning: 'drawn', node, secret: undefined })
    await startAndClose({ seed: undefined })
  })

  test('restart, add and replace: an option that the cluster sets: nothing changes', async () => {
    const cluster = await startCluster({ simulated: true, nodes: 1 })
    const wrong = { listen: 'a:1' } as object
    const calls = [
      () => cluster.restart(0, wrong),
      () => cluster.add(wrong),
      () => cluster.replace(0, wrong),
    ]
    for (const call of calls)
      await expect(cluster.run<unknown>(call)).rejects.toThrow('sets listen')
    expect([cluster.isRunning(0), cluster.contactPoints.length]).toEqual([true, 1])
    await cluster.close()
  })

  test('startCluster: an unknown option in node: refused', async () => {
    const options = { simulated: true, node: { secrett: 'x' } }
    await expect(startAndClose(options)).rejects.toThrow(/secrett is not an option/)
  })
})
