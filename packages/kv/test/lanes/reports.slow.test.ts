import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { ask } from '../../../server/test/protocols/http/http-client'
import { LaneCluster } from './lane-cluster'

const headers = { Authorization: 'Bearer sesame' }

describe('lanes: reports', () => {
  let lanes: LaneCluster
  /** Sends a request to the port of machine 0, which passes it to its lanes in turn. */
  const send = (method: string, path: string, question = {}) => {
    const contactPoints = { value: lanes.contactPoints }
    const { cluster } = lanes
    return ask(
      Object.create(cluster, { contactPoints }) as SimulatedCluster,
      method,
      path,
      question,
    )
  }
  const read = async (path: string) => (await send('GET', path, { headers })).body
  const status = () => lanes.node(2).reports.status()
  const restart = async (cores: number) => {
    await lanes.cluster.run(
      lanes.restart(0, cores).then(() => lanes.connected()),
      60_000,
    )
    await lanes.cluster.advance(5_000)
  }

  beforeAll(async () => {
    lanes = await LaneCluster.start({ cores: [2, 2, 1], node: { secret: 'sesame' } })
    await lanes.cluster.advance(5_000)
  })
  afterAll(() => lanes.cluster.close())

  test('metrics: any lane is asked: all lanes, each metric in one group, and the disk once', async () => {
    expect((await send('GET', '/metrics')).status).toBe(401)
    for (const text of [await read('/metrics'), await read('/metrics')]) {
      const lines = text.trimEnd().split('\n')
      const names = lines.map((line) => line.replace(/ \S+$/, ''))
      expect(new Set(names).size).toBe(names.length)
      let metric = ''
      for (const line of lines) {
        if (line.startsWith('#')) metric = line.split(' ')[2]!
        else
          expect(line).toMatch(
            new RegExp(`^${metric}\\w*\\{.*lane="[01]"|^cassiopeia_disk_free_bytes `),
          )
      }
      expect(text).toMatch(/^cassiopeia_keys\{lane="0"\} \d+\ncassiopeia_keys\{lane="1"\}/m)
      expect(text).not.toContain('cassiopeia_disk_free_bytes{')
    }
    expect((await ask(lanes.cluster, 'GET', '/metrics', { headers })).body).not.toMatch('lane="1"')
    expect(lanes.node(2).reports.metrics()).not.toMatch(/lane/)
  })

  test('status and placement: they have machines, which hold all partitions', async () => {
    const { machines, problems } = status()
    const listed = machines!.map((each) => [each.address, each.lanesWithShare, each.partitions])
    expect(listed.sort()).toEqual(lanes.machines.map((each) => [each.address, each.cores, 1_024]))
    expect(problems).toEqual([])
    expect(JSON.parse(await read('/v1/placement')).members).toHaveLength(3)
  })

  test("repair: at the machine's port it covers all lanes, at a lane's port only that one", async () => {
    const leads = [0, 1].map((lane) => lanes.node(0, lane).reports.status().repair.leads)
    const begun = await send('POST', '/v1/repair', { headers })
    expect(JSON.parse(begun.body).total).toBe(leads[0]! + leads[1]!)
    const own = await ask(lanes.cluster, 'GET', '/v1/repair', { headers })
    expect(JSON.parse(own.body).total).toBe(leads[0])
    await send('DELETE', '/v1/repair', { headers })
  })

  test('readiness: one lane has a reason: every lane gives it, without a login', async () => {
    expect((await send('GET', '/ready')).status).toBe(200)
    expect((await send('GET', '/ready?consistency=MOST')).status).toBe(400)
    const spy = jest.spyOn(lanes.node(0, 1), 'unreadiness').mockImplementation((level) => level)
    for (const _ of [0, 1]) {
      const { status: code, body } = await send('GET', '/ready?consistency=ALL')
      expect([code, JSON.parse(body).reason]).toEqual([503, 'lane 1: ALL'])
    }
    spy.mockRestore()
  })

  test('problems: both lanes find their disk full: one problem, of the machine', async () => {
    const spies = [0, 1].map((lane) => {
      const { store } = insideOf(lanes.node(0, lane))
      const stats = { ...store.stats(), diskFull: true }
      return jest.spyOn(store, 'stats').mockReturnValue(stats)
    })
    await lanes.cluster.advance(3_000)
    expect(status().problems).toMatchObject([{ kind: 'disk-full', node: '1.invalid:9000' }])
    for (const spy of spies) spy.mockRestore()
  })

  test('a lane dies, and then its machine: each is reported once, by its own address', async () => {
    lanes.cluster.kill(lanes.indexOf(0, 1))
    expect(await read('/ready')).toContain('lane 1: it does not answer')
    expect((await send('GET', '/v1/repair', { headers })).status).toBe(503)
    expect(await read('/metrics')).toContain('lane_up{machine="1.invalid:9000",lane="1"} 0')
    await lanes.cluster.advance(3_000)
    expect(status().problems).toMatchObject([{ kind: 'node-down', node: '1.invalid:9002' }])
    lanes.kill(0)
    await lanes.cluster.advance(3_000)
    expect(status().problems).toMatchObject([{ kind: 'node-down', node: '1.invalid:9000' }])
  })

  test('readiness: lanes without a share are dead or unready: the machine is ready', async () => {
    await restart(4)
    expect((await send('GET', '/ready')).status).toBe(200)
    lanes.cluster.kill(lanes.indexOf(0, 3))
    jest.spyOn(lanes.node(0, 2), 'unreadiness').mockReturnValue('no')
    for (const _ of [0, 1, 2]) expect(await read('/ready')).toBe('{"ready":true}\n')
  })
})
