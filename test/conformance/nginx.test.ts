import { spawnSync } from 'node:child_process'
import { chmodSync, existsSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type Child, Cluster, cassio, startCassio } from '../integration/processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { deepTest } from '../tiers'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** The tests share it. Each sets the keys that it reads. */
let cluster: Cluster
const lastCleanup = new Cleanup()
beforeAll(async () => {
  cluster = await Cluster.start(lastCleanup, { nodes: 1, rf: 1 })
})
afterAll(() => lastCleanup.run())

const hasNginx = spawnSync('nginx', ['-v']).status === 0
if (!hasNginx) process.stderr.write('left out, since nginx is not installed: ')

const TEMPLATE = `upstream web {
{%- for s in services.web %}
  server {{ s | host_port }};
{%- endfor %}
}
server {
  listen ${LOCAL_HOST}:PORT;
  add_header Motd {{ keys["config/motd"] | nginx }};
  location / { proxy_pass http://web; }
  location /probe { return {{ keys["config/status"] }}; }
}
`

async function setUp() {
  const directory = await cleanup.directory()
  const path = (name: string) => join(directory, name)
  const contact = ['--contact', cluster.addresses[0]!]
  const read = (name: string) => readFileSync(path(name), 'utf8')
  return { client: await cluster.client(), directory, path, contact, read }
}

function said(child: Child, text: string): Promise<unknown> {
  return until(text, () => child.stdout.includes(text))
}

describe('conformance: rendered files', () => {
  ;(hasNginx ? test : test.skip)('nginx: follows services, and keeps its good file', async () => {
    const { client, directory, path, contact, read } = await setUp()
    const port = await freePorts(1)
    const failing = new Set<number>()
    const ports: number[] = []
    for (let i = 0; i < 4; i += 1) {
      const server = createServer((request, response) => {
        response.statusCode = request.url === '/health' && failing.has(i) ? 500 : 200
        response.end(String(i))
      })
      await new Promise<void>((resolve) => server.listen(0, LOCAL_HOST, resolve))
      cleanup.add(() => server.close().closeAllConnections())
      ports.push((server.address() as AddressInfo).port)
      const place = ['--host', `h${i}`, '--address', LOCAL_HOST, '--port', `${ports[i]}`]
      const check = ['--check', `http://${LOCAL_HOST}:${ports[i]}/health`, '--every', '200ms']
      startCassio(['service', 'web', ...place, ...check, ...contact], cleanup)
    }
    const services = client.mirror<{ host: string; status: string }>('services/')
    await until('four services', () => services.isReady && services.size === 4)
    await client.set('config/motd', 'a"; }')
    await client.set('config/status', 200)
    writeFileSync(path('web.liquid'), TEMPLATE.replace('PORT', `${port}`))
    writeFileSync(path('web.conf'), '')
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    writeFileSync(
      path('nginx.conf'),
      `pid nginx.pid; events {} http { access_log off; include web.conf;
      ${temporary.map((name) => `${name}_temp_path tmp;`).join(' ')} }`,
    )
    const nginx = ['-p', directory, '-c', 'nginx.conf', '-e', 'error.log']
    expect(spawnSync('nginx', nginx, { stdio: 'ignore' }).status).toBe(0)
    cleanup.add(async () => {
      spawnSync('nginx', [...nginx, '-s', 'stop'])
      await until('nginx has ended', () => !existsSync(path('nginx.pid')))
    })
    const url = `http://${LOCAL_HOST}:${port}`
    const startRender = () =>
      startCassio(
        [
          ...['render', path('web.liquid'), path('web.conf'), '--host', 'proxy', ...contact],
          ...['--check', `nginx ${nginx.join(' ')} -t`, '--wait', '1s', '--spread', '0'],
          ...['--signal', 'HUP', '--pid-file', path('nginx.pid')],
          ...['--probe', `${url}/probe`, '--probe-for', '1s'],
        ],
        cleanup,
      )
    const render = startRender()
    const ask = (route = '/') => fetch(url + route, { headers: { connection: 'close' } })
    const servedBy = (wanted: string) =>
      until(`only ${wanted} answer`, async () => {
        const seen = new Set<string>()
        for (let i = 0; i < 8; i += 1) seen.add(await (await ask()).text())
        return [...seen].sort().join('') === wanted
      })
    await servedBy('0123')
    expect((await ask()).headers.get('motd')).toBe('a"; }')

    failing.add(0)
    await servedBy('123')
    const good = read('web.conf')

    const record = { id: 'web', name: 'web', host: 'h9', port: 1, status: 'passing' }
    await client.set('services/web/h9/web', { ...record, address: '127.0.0.1; down' })
    await client.set('config/status', '200; oops')
    await said(render, 'unknown directive "oops"')
    await client.set('config/status', 500)
    await said(render, 'broke the program on proxy')
    await until('the old file is in use', async () => (await ask('/probe')).ok)
    expect(await client.get('renders/web.conf/proxy')).toMatchObject({
      reason: 'the probe failed: status 500',
    })
    await client.set('config/status', 200)
    await said(render, 'is current')

    // Each check fails in its own time, and a running renderer may follow them one by one.
    render.signal('SIGTERM')
    await render.exited
    failing.add(1).add(2).add(3)
    await until('all checks have failed', () =>
      [...services].every(([, { host, status }]) => host === 'h9' || status !== 'passing'),
    )
    await said(startRender(), 'has shrunk from 3 to 0')
    expect(read('web.conf')).toBe(good)
    await servedBy('123')
  })

  deepTest(
    'a process killed in a check: leaves the good file, with its mode and link',
    async () => {
      const { client, path, contact, read } = await setUp()
      await client.set('config/motd', '$(exit 1) é')
      const template = Buffer.from('\ufeff{{ keys["config/motd"] }}\r\n', 'utf16le')
      writeFileSync(path('t'), template)
      writeFileSync(path('real file'), 'good')
      chmodSync(path('real file'), 0o664)
      symlinkSync('real file', path('link'))
      const args = ['render', path('t'), path('link'), '--once', ...contact]
      // It ends with the renderer, when its output has no reader.
      const check = `touch ${path('checking')}; while echo; do sleep 0.1; done`
      const render = startCassio([...args, '--check', check], cleanup)
      await until('the check runs', () => existsSync(path('checking')))
      expect(read('link')).toBe('$(exit 1) é\n')
      await render.kill()
      await until('the good file is back', () => read('link') === 'good')

      const refused = await cassio([...args, '--json', '--check', 'cat "$FILE"; exit 5'], cleanup)
      expect([refused.code, read('link')]).toEqual([1, 'good'])
      expect(JSON.parse(refused.stdout)).toMatchObject({ type: 'kept', kind: 'check', exitCode: 5 })
      const done = await cassio([...args, '--run', `cp "$FILE" ${path('loaded')}`], cleanup)
      expect([done.code, read('real file')]).toEqual([0, '$(exit 1) é\n'])
      expect(read('loaded')).toBe(read('link'))
      expect(statSync(path('link')).mode & 0o777).toBe(0o664)
    },
  )

  test('a query: the file follows its rows, in their order', async () => {
    const { client, path, contact, read } = await setUp()
    await client.sql.applySchema('CREATE TABLE apps (name TEXT PRIMARY KEY, region TEXT) STRICT')
    const insert = (...row: string[]) => client.sql.write(['INSERT INTO apps VALUES (?, ?)', row])
    await insert('a', "o'")
    await insert('x', 'other')
    const query = 'SELECT name FROM apps WHERE region = ? ORDER BY name DESC'
    writeFileSync(path('t'), `{{ "${query}" | sql: "o'" | map: "name" | join }}`)
    const flags = ['--wait', '0', '--spread', '0', ...contact]
    const render = startCassio(['render', path('t'), path('out'), ...flags], cleanup)
    await until('the first row', () => read('out') === 'a')
    await insert('b', "o'")
    await until('both rows, before the query is repeated', () => read('out') === 'b a', 15_000)
    await client.sql.write('DELETE FROM apps')
    await said(render, 'the result of a query has shrunk from 2 to 0')
    writeFileSync(path('t'), '{{ "DROP TABLE apps" | sql | json }}')
    const refused = await cassio(['render', path('t'), '--dry-run', ...contact], cleanup)
    expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('CASSIO_INVALID')])
  })

  test('an agent with files: writes them, and reports one that it keeps', async () => {
    const { client, path, contact, read } = await setUp()
    await client.set('config/motd', 'hello')
    writeFileSync(path('t'), '{{ host.labels.disk }} {{ keys["config/motd"] | word }}')
    writeFileSync(
      path('agent.yaml'),
      `host: h1\nlabel: disk=ssd\nlisten: ${LOCAL_HOST}:0\ndns: off\nmirror: config/\n` +
        'files:\n  - { template: t, file: out, wait: 100ms, spread: 0 }\n',
    )
    const agent = startCassio(['agent', '--config', path('agent.yaml'), ...contact], cleanup)
    await until('the file is there', () => read('out') === 'ssd hello')
    await client.set('config/motd', 'a;b')
    await said(agent, '\n')
    const { listen } = JSON.parse(agent.stdout)
    const metrics = async () => (await fetch(`http://${listen}/metrics`)).text()
    await until('it is reported', async () => (await metrics()).includes('reason="template"} 1'))
    const status = await cassio(['agent', 'status', '--agent', listen, '--json'], cleanup)
    expect([status.code, read('out')]).toEqual([1, 'ssd hello'])
    expect(JSON.parse(status.stdout).files).toMatchObject([{ name: 'out', written: 1 }])
  })
})
