import { byTier, deepOnly, deepTest } from '../../../../test/tiers'
import { Template } from '../../src/render/template'
import { FILE, type Host, World } from './world'

const ALL = ' s1 s2 s3 s4'
const TAGS = '{% for s in services.web %} {{ s.host }}{{ s.tags | join }}{% endfor %}'
const PROBE = { probe: 'http://program.invalid/health' }

async function settled(fields: object = {}, template?: string): Promise<[World, Host]> {
  const world = await World.start()
  const host = await world.host(fields, template)
  await world.advance(4_000)
  return [world, host]
}

describe('render', () => {
  test('changes: are gathered, and only those that alter the text cause a reload', async () => {
    const [world, host] = await settled()
    await world.set('config/other', 1)
    await world.set('config/mode', 'a')
    await world.advance(3_000)
    expect(host.loaded).toEqual([`a:${ALL}`])
    await world.set('config/mode', 'b')
    await world.advance(500)
    await world.fail('s2')
    await world.advance(1_200)
    expect(host.loaded).toEqual([`a:${ALL}`, 'b: s1 s3 s4'])
    expect(host.mirrored).toEqual(['renders/', 'config/', 'services/'])
  })

  test('a service in another spelling: the file follows it', async () => {
    const [world, host] = await settled({}, '{{ services.WEB.size }}')
    await world.fail('s1')
    await world.advance(1_500)
    expect(host.loaded).toEqual(['4', '3'])
  })

  test('data that is never quiet: is written after the longest wait', async () => {
    const [world, host] = await settled({ wait: '1s:3s' })
    for (let i = 0; i < 8; i += 1) {
      await world.set('config/mode', i)
      await world.advance(450)
    }
    expect(host.loaded).toEqual([`a:${ALL}`, `6:${ALL}`])
  })

  test('no node answers: no file until the data is complete, and no change by old data', async () => {
    const world = await World.start()
    world.cluster.kill(0)
    const host = await world.host({}, '{{ prefix["jobs/"].size }}')
    await world.advance(20_000)
    expect([await host.text(), host.obstacle]).toEqual([undefined, 'incomplete'])
    await world.cluster.run(world.cluster.restart(0))
    await world.advance(10_000)
    await world.set('jobs/1', 1)
    await world.cluster.run(world.client.set('jobs/2', 2, { ttlMs: 90_000 }))
    await world.advance(2_000)
    world.cluster.kill(0)
    await world.advance(100_000)
    expect([host.loaded, host.obstacle]).toEqual([['0', '2'], 'stale'])
  })

  test('many keys: share a mirror; too many prefixes are refused', async () => {
    const reads = (key: string) =>
      `{% for i in (1..200) %}{% assign k = ${key} %}{{ keys[k] | default: "" }}{% endfor %}`
    const [world, host] = await settled({}, reads('"app:" | append: i'))
    expect([host.mirrored, host.obstacle]).toEqual([['renders/', 'app:'], undefined])
    const other = await world.host({}, reads('i | append: "/x"'))
    await world.advance(20_000)
    expect(other.mirrored).toHaveLength(16)
    expect(other.renderer.status.obstacle?.message).toContain('at most 16 prefixes')
  })

  deepTest(
    'a mass failure: is refused, also after a restart, until it has lasted long enough',
    async () => {
      const [world, host] = await settled()
      await world.fail('s1', 's2', 's3')
      await world.advance(5_000)
      await host.restart()
      await world.advance(290_000)
      expect(await host.text()).toBe(`a:${ALL}`)
      expect(host.events.at(-1)).toMatchObject({ message: expect.stringContaining('from 4 to 1') })
      await world.advance(20_000)
      expect(await host.text()).toBe('a: s4')
    },
  )

  deepTest('one service has shrunk: the servers of other services are still updated', async () => {
    const world = await World.start()
    const db = { id: 'db', name: 'db', host: 'd1', address: 'd1', port: 1, status: 'passing' }
    await world.set('services/db/d1/db', db)
    const lists = ['db', 'web'].map((name) => `{{ services.${name} | map: "host" | join: " " }}`)
    const host = await world.host({}, `${lists.join('/')}{{ keys["config/mode"] | word }}`)
    await world.advance(3_000)
    await world.set('services/db/d1/db', { ...db, status: 'critical' })
    await world.fail('s1')
    await world.advance(3_000)
    expect([await host.text(), host.obstacle]).toEqual(['d1/s2 s3 s4a', 'shrunk'])
    // The five minutes also pass while the current values cannot be rendered.
    await world.set('config/mode', 'not a word')
    await world.advance(290_000)
    expect([await host.text(), host.obstacle]).toEqual(['d1/s2 s3 s4a', 'template'])
    await world.advance(15_000)
    expect(await host.text()).toBe('/s2 s3 s4a')
  })

  test('--accept: lets one shrinkage pass, and not the next', async () => {
    const [world, host] = await settled()
    await world.fail('s1', 's2', 's3')
    await host.restart(true)
    await world.advance(2_000)
    await world.fail('s4')
    await world.advance(5_000)
    expect([await host.text(), host.obstacle]).toEqual(['a: s4', 'shrunk'])
  })

  test.each(['check', 'check $FILE'])('%s fails: servers are still removed', async (check) => {
    const [world, host] = await settled({ check })
    await world.set('config/mode', 'typo')
    await world.advance(2_000)
    expect(host.checked.at(-1)).toBe(`typo:${ALL}`)
    const message = 'the check failed with exit code 7: bad word'
    expect(host.events.at(-1)).toEqual({ type: 'kept', kind: 'check', message, exitCode: 7 })
    await world.fail('s1')
    await world.advance(2_000)
    expect(host.loaded).toEqual([`a:${ALL}`, 'a: s2 s3 s4'])
    expect(await host.text()).toBe('a: s2 s3 s4')
  })

  deepTest.each(['clash', 'hang'])(
    'a reload fails by a %s: the old file is restored',
    async (mode) => {
      const [world, host] = await settled({ 'command-timeout': '1s' })
      await world.set('config/mode', mode)
      await world.advance(3_000)
      expect([await host.text(), host.obstacle]).toEqual([`a:${ALL}`, 'reload'])
      await world.advance(120_000)
      expect(host.renderer.status.failed).toBeLessThan(7)
      await world.set('config/mode', 'b')
      await world.advance(2_000)
      expect([host.loaded.at(-1), host.obstacle]).toEqual([`b:${ALL}`, undefined])
    },
  )

  test('the first reload fails: the file stays, so that the program can start', async () => {
    const [world, host] = await settled({}, 'clash')
    await world.advance(60_000)
    expect([await host.text(), host.obstacle]).toEqual(['clash', 'reload'])
  })

  test('a key is deleted: the message names the line, and servers are still removed', async () => {
    const [world, host] = await settled()
    await world.cluster.run(world.client.del('config/mode'))
    await world.fail('s1')
    await world.advance(2_000)
    expect(await host.text()).toBe('a: s2 s3 s4')
    expect(host.renderer.status.obstacle?.message).toMatch(/line 1.*keys.config\/mode/)
  })

  test('--spread: a health change is written immediately, without the values that wait', async () => {
    const template = '{{ keys["config/mode"] }}{% for s in services.web %} {{ s.port }}{% endfor %}'
    const [world, host] = await settled({ spread: '1h' }, template)
    await world.set('config/mode', 'b')
    await world.server('s2', { port: 81 })
    await world.fail('s1')
    await world.advance(1_200)
    expect([await host.text(), host.obstacle]).toEqual(['a 80 80 80', 'spread'])
    await host.restart()
    await world.server('s5', { port: 85 })
    await world.advance(1_500)
    expect(await host.text()).toBe('a 80 80 80 85')
  })

  test('a verdict: outlasts health changes, and ends with a better value', async () => {
    const [world, first] = await settled(PROBE)
    const second = await world.host({ wait: '5s' })
    await world.advance(1_000)
    await world.set('config/mode', 'poison')
    await world.advance(7_000)
    const verdict = () => world.cluster.run(world.client.get('renders/web.conf/h1'))
    expect(await verdict()).toMatchObject({ changes: [['config/mode', expect.any(String)]] })
    await world.fail('s1')
    await world.advance(7_000)
    expect(second.loaded).toEqual([`a:${ALL}`, 'a: s2 s3 s4'])
    expect(first.loaded).toEqual([`a:${ALL}`, `poison:${ALL}`, `a:${ALL}`, 'a: s2 s3 s4'])
    await world.set('config/mode', 'b')
    await world.advance(7_000)
    expect([await first.text(), await second.text()]).toEqual(['b: s2 s3 s4', 'b: s2 s3 s4'])
    expect(await verdict()).toBeUndefined()
  })

  test('a new instance: waits only if the template reads tags or meta data that are new', async () => {
    const [world, host] = await settled({ spread: '1h' }, TAGS)
    await world.server('s5', { tags: ['v2'] })
    await world.server('s6', { meta: { unread: 'x' } })
    await world.fail('s1')
    await world.advance(1_500)
    expect([await host.text(), host.obstacle]).toEqual([' s2 s3 s4 s6', 'spread'])
  })

  test('an instance returns with tags that a good file has had: it is written immediately', async () => {
    const [world, host] = await settled({ spread: '1h' }, TAGS)
    await world.server('s5', { tags: ['v2'] })
    await host.restart(true)
    await world.advance(1_500)
    await world.fail('s5')
    await world.advance(1_500)
    await host.restart()
    await world.server('s6', { tags: ['v2'] })
    await world.advance(1_500)
    expect(host.loaded.slice(-3)).toEqual([`${ALL} s5v2`, ALL, `${ALL} s6v2`])
  })

  test('new services with tags that a filter refuses: other services are still updated', async () => {
    const tags =
      '{% for s in pair[1] %} {{ s.host }}{% for t in s.tags %}{{ t | word }}{% endfor %}'
    const template = `{% for pair in services %}{{ pair[0] }}${tags}{% endfor %}{% endfor %}`
    const [world, host] = await settled({}, template)
    for (const [i, name] of ['a', 'b', 'c', 'd'].entries()) {
      const place = { id: name, name, host: 'x', address: 'x', port: 1 }
      await world.set(`services/${name}/x/${name}`, { ...place, status: 'passing', tags: ['a;'] })
      await world.server(`t${i}`)
      await world.advance(1_500)
      expect(await host.text()).toMatch(new RegExp(`^web s1 .* t${i}$`))
    }
    expect(host.obstacle).toBe('template')
  })

  test('a new instance with a bad tag: the verdict stops each instance with that tag', async () => {
    const world = await World.start('tags')
    const hosts: Host[] = []
    // Hosts that draw nearly the same time both load the tag, before the first has a verdict.
    for (const chance of [0.1, 0.6, 0.9]) {
      hosts.push(await world.host({ ...PROBE, spread: '8s' }, TAGS, chance))
    }
    await world.advance(4_000)
    await world.server('s5', { tags: ['poison'] })
    await world.advance(12_000)
    await world.server('s6', { tags: ['poison'] })
    await world.fail('s1', 's5')
    await world.advance(12_000)
    const reached = hosts.filter(({ loaded }) => loaded.join().includes('poison'))
    expect(reached).toHaveLength(1)
    expect(new Set(hosts.map(({ loaded }) => loaded.at(-1)))).toEqual(new Set([' s2 s3 s4']))
    expect(hosts[0]!.renderer.status.obstacle?.message).toContain('tags of web: poison')
    await world.server('s6', { tags: ['v2'] })
    await world.advance(12_000)
    expect(new Set(hosts.map(({ loaded }) => loaded.at(-1)))).toEqual(new Set([' s2 s3 s4 s6v2']))
  })

  test('a program that is down anyway: gives no verdict, and gets the value later', async () => {
    const [world, host] = await settled(PROBE)
    host.isDown = true
    await world.set('config/mode', 'b')
    await world.advance(8_000)
    expect(await world.cluster.run(world.client.get('renders/web.conf/h1'))).toBeUndefined()
    host.isDown = false
    await world.advance(30_000)
    expect([await host.text(), host.obstacle]).toEqual([`b:${ALL}`, undefined])
  })

  test("the state can be written, but not the file's directory: refused at the start", async () => {
    const [world, host] = await settled({ state: '/state' })
    await world.cluster.run(host.renderer.close())
    const denied = Object.assign(new Error('read-only file system'), { code: 'EROFS' })
    const { disk } = host.machine.ports
    const open = disk.open.bind(disk)
    disk.open = (path, mode) =>
      path.startsWith('/etc/') ? Promise.reject(denied) : open(path, mode)
    await expect(host.start()).rejects.toMatchObject({ code: 'CASSIO_CONFIG', cause: denied })
  })

  test('a second renderer of the file: is refused', async () => {
    const [, host] = await settled()
    await expect(host.start()).rejects.toMatchObject({ code: 'CASSIO_LOCKED' })
  })

  test.each([undefined, 'edited'])('the file becomes %s: it is restored', async (text) => {
    const [world, host] = await settled({ spread: '1h' })
    await world.set('config/mode', 'waits')
    await world.advance(2_000)
    for (let i = 0; i < 3; i += 1) {
      await host.edit(text)
      await world.advance(1_200)
      expect(await host.text()).toBe(`a:${ALL}`)
    }
    await host.edit(`a:${ALL}`)
    await world.advance(60_000)
    expect(host.loaded).toEqual(new Array(4).fill(`a:${ALL}`))
  })

  test('in place, a text does not fit on the disk: the next one is written', async () => {
    const [world, host] = await settled({ 'in-place': 'true' })
    await world.set('config/mode', 'huge')
    await world.advance(20_000)
    expect([await host.text(), host.obstacle]).toEqual([`a:${ALL}`, 'write'])
    await world.set('config/mode', 'b')
    await world.advance(2_000)
    expect(host.loaded).toEqual([`a:${ALL}`, `b:${ALL}`])
  })

  deepTest('the program rewrites its file at each reload: the reloads become rare', async () => {
    const [world, host] = await settled()
    host.appendix = ' # mine'
    await host.edit('x')
    await world.advance(600_000)
    expect([host.loaded.length, host.obstacle]).toEqual([12, 'write'])
    host.appendix = ''
    host.renderer.reload(new Template('new', 't'))
    await world.advance(200)
    expect([await host.text(), host.obstacle]).toEqual(['new', undefined])
  })

  test('the file is edited while the data is old: the edit stays until it is current', async () => {
    const [world, host] = await settled()
    world.cluster.kill(0)
    await world.advance(70_000)
    await host.edit('by hand')
    await world.advance(10_000)
    expect([await host.text(), host.obstacle]).toEqual(['by hand', 'stale'])
    await world.cluster.run(world.cluster.restart(0))
    await world.advance(20_000)
    expect(await host.text()).toBe(`a:${ALL}`)
  })

  const cases: (readonly [string, string, string])[] = [
    ['check', 'typo', 'false'],
    ['check $FILE', 'b', 'false'],
    ['check', 'poison', 'true'],
    ...deepOnly(['check', 'poison', 'false'], ['check $FILE', 'b', 'true']),
  ]
  test.each(cases)(
    'a power cut after each step of %s with %s, in place %s: the renderer recovers',
    async (check, mode, inPlace) => {
      const world = await World.start()
      const host = await world.host({
        ...PROBE,
        check,
        wait: '0',
        'probe-for': '400ms',
        'in-place': inPlace,
      })
      await world.advance(2_000)
      const { simulation } = world.cluster
      let good = `a:${ALL}`
      let cuts = 0
      for (let isOver = false; !isOver; cuts += 1) {
        expect(cuts).toBeLessThan(100)
        const text = `${mode}${cuts}:${ALL}`
        const attempts = () => host.renderer.status.written + host.renderer.status.failed
        const earlier = attempts()
        await world.set('config/mode', `${mode}${cuts}`)
        const before = host.machine.disk.ioCalls
        await simulation.runUntil(() => {
          isOver = attempts() > earlier
          return isOver || host.machine.disk.ioCalls > before + cuts
        })
        host.machine.powerCut()
        host.machine.restart()
        const allowed = mode === 'typo' && check !== 'check' ? [good] : [good, text]
        if (inPlace === 'false') expect(allowed).toContain(await host.text())
        await host.start()
        await world.advance(1_500)
        if (mode === 'b') good = text
        expect([cuts, await host.text(), host.loaded.at(-1)]).toEqual([cuts, good, good])
        const names = await world.cluster.run(host.machine.ports.disk.list('/etc'))
        expect(names).toEqual(['.web.conf.cassio', FILE.slice(5)])
      }
      expect(cuts).toBeGreaterThan(12)
      expect(host.loaded.join()).not.toContain('typo')
    },
  )

  const HOSTS = byTier(8, 40)
  test.each([
    ['nothing', {}, HOSTS, HOSTS, HOSTS],
    ['a probe', PROBE, HOSTS, HOSTS, 0],
    ['both', { ...PROBE, spread: '30s' }, 1, byTier(2, 5), 0],
  ])(`one bad value on ${HOSTS} hosts, with %s`, async (_, fields, least, most, broken) => {
    const world = await World.start()
    const hosts: Host[] = []
    for (let i = 0; i < HOSTS; i += 1) hosts.push(await world.host(fields))
    await world.advance(4_000)
    await world.set('config/mode', 'poison')
    await world.advance(1_500)
    await world.fail('s1')
    await world.advance('spread' in fields ? 35_000 : 4_000)
    const reached = hosts.filter(({ loaded }) => loaded.join().includes('poison')).length
    expect(reached).toBeGreaterThanOrEqual(least)
    expect(reached).toBeLessThanOrEqual(most)
    expect(hosts.filter(({ isBroken }) => isBroken)).toHaveLength(broken)
    expect(hosts.filter(({ loaded }) => loaded.at(-1)!.includes('s1'))).toEqual([])
  })
})
