import { deepTest } from '../tiers'
import { placeForCluster } from './local-clusters'
import { cassio } from './processes'
import { Cleanup, LOCAL_HOST } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

deepTest(
  'cluster start --datacenters --latency: the cluster serves, and keeps both after a restart',
  async () => {
    const { data, base, flags } = await placeForCluster(cleanup)
    const run = (...args: string[]) => cassio(['cluster', ...args], cleanup)
    const layout = ['--datacenters', 'west=2,east=1', '--latency', '40ms']
    const datacenters = ['west', 'west', 'east']
    const started = await run('start', ...flags, ...layout, '--detach', '--json')
    expect(started.code).toBe(0)
    expect(JSON.parse(started.stdout)).toMatchObject({ datacenters })
    expect((await run('stop', '--data', data)).code).toBe(0)

    const other = await run('start', '--data', data, '--datacenters', 'west=1,east=2', '--detach')
    expect(other.stderr).toContain('has other datacenters')
    const again = await run('start', '--data', data, '--detach', '--json')
    expect(JSON.parse(again.stdout)).toMatchObject({ datacenters })
    expect(again.stderr).toContain('take 40ms each way')
    const set = ['set', 'key', '1', '--consistency', 'ALL', '--contact', `${LOCAL_HOST}:${base}`]
    expect(await cassio(set, cleanup)).toMatchObject({ code: 0 })
  },
)
