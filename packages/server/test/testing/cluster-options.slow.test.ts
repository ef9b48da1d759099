import { deepTest } from '../../../../test/tiers'
import { startCluster } from '../../src'

describe('test clusters: ignored options', () => {
  let warn: jest.SpyInstance
  const warnings = () => warn.mock.calls.map(([message]) => message as string)

  beforeEach(() => {
    warn = jest.spyOn(process, 'emitWarning').mockImplementation(() => {})
  })

  afterEach(() => warn.mockRestore())

  async function startAndClose(options: object): Promise<void> {
    await (await startCluster({ nodes: 1, ...options })).close()
  }

  test.each<[object, RegExp]>([
    [{ secret: 'hidden' }, /no option secret, and ignores it; .* node: \{ secret \}$/],
    [{ replicationfactor: 1 }, /no option replicationfactor.* node: \{ replicationFactor \}$/],
    [{ sead: 7 }, /no option sead, and ignores it; did you mean seed\?$/],
    [
      { colour: 1 },
      /no option colour, .*; its options: nodes, datacenters, cassandra, node, simulated, seed, tuning, virtualTimers, virtualDate, latencyMs$/,
    ],
    [{ members: ['a:1'] }, /no option members, and ignores it; its options/],
    [{ node: { dataDirectory: '/kept' } }, /ignores the node option dataDirectory/],
    [{ simulated: false, seed: 7 }, /ignores seed without simulated: true$/],
  ])('startCluster: %j: one warning, and the cluster starts', async (options, warning) => {
    await startAndClose({ simulated: true, ...options })
    expect(warnings()).toEqual([expect.stringMatching(warning)])
    expect(warnings()[0]).not.toContain('hidden')
  })

  test('startCluster: known options, and unknown ones that are undefined: no warning', async () => {
    const node = { replicationFactor: 1, listen: undefined }
    await startAndClose({ simulated: true, seed: 2, tuning: 'drawn', node, secret: undefined })
    await startAndClose({ seed: undefined })
    expect(warnings()).toEqual([])
  })

  deepTest('restart and add: an option that the cluster sets itself: a warning each', async () => {
    const simulated = await startCluster({ simulated: true, nodes: 1 })
    await simulated.run(simulated.restart(0, { listen: 'a:1' } as object))
    await simulated.run(simulated.add({ onFatal: () => {} } as object))
    await simulated.close()
    const real = await startCluster({ nodes: 1 })
    await real.stop(0)
    await real.restart(0, { dataDirectory: '/kept' } as object).finally(() => real.close())
    const names = warnings().map((text) => /node option (\w+)/.exec(text)?.[1])
    expect(names).toEqual(['listen', 'onFatal', 'dataDirectory'])
  })

  test('startCluster: an unknown option in node: refused', async () => {
    const options = { simulated: true, node: { secrett: 'x' } }
    await expect(startAndClose(options)).rejects.toThrow(/secrett is not an option/)
  })
})
