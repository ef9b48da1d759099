import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { CassioClient } from '@cassiopeia/client'
import { cassio, Program, startNode } from '../integration/hosts'
import { CLIENT_DEADLINES, Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'

/**
 * Programs that were written for Consul, unchanged, against `cassio agent`. All of them follow the
 * same two servers through the same events, and each runs only where it is installed.
 */

interface Place {
  readonly directory: string
  /** The agent's addresses. */
  readonly http: string
  readonly dnsPort: number
  /** A free address for the program. */
  readonly own: string
}

interface Follower {
  readonly versionFlag: string
  /** Writes its settings. @returns its arguments. */
  configure?(place: Place): string[]
  /** The ports of the servers that it uses now. */
  ports(place: Place): Promise<string[]>
}

function written({ directory }: Place, name: string, text: string): string {
  writeFileSync(join(directory, name), text)
  return join(directory, name)
}

/** Each server answers with its port. */
async function proxied({ own }: Place): Promise<string[]> {
  const answers: string[] = []
  for (let i = 0; i < 6; i += 1) answers.push(await (await fetch(`http://${own}/`)).text())
  return answers
}

const dig = async ({ dnsPort }: Place, ...args: string[]) => {
  const all = ['-r', `@${LOCAL_HOST}`, '-p', String(dnsPort), '+short', ...args]
  return (await promisify(execFile)('dig', all)).stdout.trim().split('\n').sort()
}

const FOLLOWERS: Readonly<Record<string, Follower>> = {
  'consul-template': {
    versionFlag: '-version',
    configure(place) {
      const output = join(place.directory, 'out')
      rmSync(output, { force: true })
      const template =
        '{{ key "config/motd" }} {{ range ls "config" }}{{ .Key }}{{ end }} ' +
        '{{ range services }}{{ .Name }}{{ end }}:{{ range service "web" }} {{ .Port }}{{ end }}'
      return [
        '-consul-addr',
        place.http,
        '-template',
        `${written(place, 'in', template)}:${output}`,
      ]
    },
    async ports({ directory }) {
      const [head, ports] = readFileSync(join(directory, 'out'), 'utf8').split(': ')
      expect(head).toBe('hello motd web')
      return ports!.split(' ')
    },
  },
  traefik: {
    versionFlag: 'version',
    configure: (place) => [
      '--configFile',
      written(
        place,
        'traefik.yml',
        `global: { checkNewVersion: false, sendAnonymousUsage: false }
entryPoints: { web: { address: '${place.own}' } }
providers:
  providersThrottleDuration: 100ms
  consulCatalog:
    endpoint: { address: '${place.http}' }
    watch: true
    defaultRule: PathPrefix(\`/\`)
`,
      ),
    ],
    ports: proxied,
  },
  prometheus: {
    versionFlag: '--version',
    configure(place) {
      const settings = `scrape_configs:
  - job_name: web
    consul_sd_configs: [{ server: '${place.http}', refresh_interval: 500ms }]
    relabel_configs: [{ source_labels: [__meta_consul_health], regex: passing, action: keep }]
`
      return [
        `--config.file=${written(place, 'prometheus.yml', settings)}`,
        `--web.listen-address=${place.own}`,
        `--storage.tsdb.path=${join(place.directory, 'prometheus')}`,
      ]
    },
    async ports({ own }) {
      const { data } = (await (await fetch(`http://${own}/api/v1/targets`)).json()) as {
        data: { activeTargets: { scrapeUrl: string }[] }
      }
      return data.activeTargets.map(({ scrapeUrl }) => new URL(scrapeUrl).port)
    },
  },
  haproxy: {
    versionFlag: '-v',
    configure: (place) => [
      '-db',
      '-f',
      written(
        place,
        'haproxy.cfg',
        `global
  maxconn 100
resolvers agent
  nameserver agent ${LOCAL_HOST}:${place.dnsPort}
  accepted_payload_size 8192
  timeout resolve 200ms
listen web
  mode http
  bind ${place.own}
  balance roundrobin
  timeout connect 5s
  timeout client 5s
  timeout server 5s
  server-template web 4 _web._tcp.service.consul resolvers agent resolve-opts allow-dup-ip init-addr none
`,
      ),
    ],
    ports: proxied,
  },
  dig: {
    versionFlag: '-v',
    async ports(place) {
      const records = await dig(place, '_web._tcp.service.consul', 'SRV')
      expect(await dig(place, '+tcp', 'web.service.consul', 'SRV')).toEqual(records)
      expect(await dig(place, '+noedns', 'web.service.consul')).toEqual([LOCAL_HOST])
      expect(await dig(place, records[0]!.split(' ')[3]!)).toEqual([LOCAL_HOST])
      return records.map((record) => record.split(' ')[2]!)
    },
  },
}

const installed = Object.keys(FOLLOWERS).filter((name) => {
  const { error, stdout, stderr } = spawnSync(name, [FOLLOWERS[name]!.versionFlag])
  if (name === 'prometheus' && `${stdout}${stderr}`.includes('+ds')) {
    process.stderr.write("left out, since Debian's prometheus has no consul_sd_configs\n")
    return false
  }
  const version = /^.*?(\d+\.\d+\.\d+)/.exec(`${stdout}${stderr}`)?.[1] ?? 'of unknown version'
  process.stderr.write(
    error ? `left out, since ${name} is not installed\n` : `${name} ${version}\n`,
  )
  return error === undefined
})

;(installed.length > 0 ? describe : describe.skip)('agent', () => {
  const cleanup = new Cleanup()
  const places = new Map<string, Place>()
  const running = new Map<string, Program>()
  const servers = [0, 1].map(() => ({ port: '', isHealthy: true }))
  let node: Program
  let agent: Program
  let agentArgs: string[]

  async function startAll(): Promise<void> {
    agent = cassio(cleanup, agentArgs)
    await agent.says('"listening"')
    for (const [name, place] of places) {
      const args = FOLLOWERS[name]!.configure?.(place)
      if (args !== undefined) running.set(name, new Program(cleanup, name, args, place.directory))
    }
  }

  function eachUses(outcome: string, count: number): void {
    for (const name of Object.keys(FOLLOWERS)) {
      ;(installed.includes(name) ? test : test.skip)(`${name}: ${outcome}`, async () => {
        const wanted = servers.slice(0, count).map(({ port }) => port)
        const look = async () => {
          const ports = new Set(await FOLLOWERS[name]!.ports(places.get(name)!))
          expect(ports).toEqual(new Set(wanted))
          return true
        }
        await until(`${name} uses ${wanted}`, look, 60_000).catch((error: Error) => {
          throw new Error(`${error.message}\n${running.get(name)?.said}\n${agent.said}`)
        })
      })
    }
  }

  beforeAll(async () => {
    for (const each of servers) {
      const server = createServer(({ url }, response) => {
        response.statusCode = url === '/health' && !each.isHealthy ? 503 : 200
        response.end(each.port)
      })
      await once(server.listen(0, LOCAL_HOST), 'listening')
      each.port = String((server.address() as AddressInfo).port)
      cleanup.add(() => server.close().closeAllConnections())
    }
    const started = await startNode(cleanup)
    node = started.node
    const client = new CassioClient({ contactPoints: [started.contact], ...CLIENT_DEADLINES })
    await client.connect()
    await client.set('config/motd', 'hello')
    await client.disconnect()
    const directory = await cleanup.directory()
    const base = await freePorts(2 + installed.length)
    const place = { directory, http: `${LOCAL_HOST}:${base}`, dnsPort: base + 1, own: '' }
    for (const [i, name] of installed.entries()) {
      places.set(name, { ...place, own: `${LOCAL_HOST}:${base + 2 + i}` })
    }
    const services = servers.map(({ port }) => {
      return { name: 'web', port, check: `http://${LOCAL_HOST}:${port}/health`, every: '200ms' }
    })
    const settings = {
      contact: started.contact,
      listen: place.http,
      dns: `${LOCAL_HOST}:${place.dnsPort}`,
      host: 'h1',
      address: LOCAL_HOST,
      data: 'agent',
      mirror: ['config/'],
      services,
    }
    agentArgs = ['agent', '--config', written(place, 'agent.yaml', JSON.stringify(settings))]
    await startAll()
  })

  afterAll(() => cleanup.run())

  describe('two servers pass their checks', () => eachUses('uses both', 2))

  describe('the check of one fails', () => {
    beforeAll(() => {
      servers[1]!.isHealthy = false
    })
    eachUses('drops it', 1)
  })

  describe('the cluster is killed', () => {
    beforeAll(() => node.stop('SIGKILL'))
    eachUses('goes on', 1)
  })

  describe('the agent and the program restart without a cluster', () => {
    beforeAll(async () => {
      await Promise.all([...running.values()].map((program) => program.stop('SIGKILL')))
      expect(await agent.stop('SIGTERM')).toBe(0)
      await startAll()
    })
    eachUses("gets the list from the agent's files", 1)
  })
})
