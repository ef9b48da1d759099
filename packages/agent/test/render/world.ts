import { CassioClient } from '@cassiopeia/client'
import {
  type ConfigFiles,
  type Disk,
  type Ports,
  type Probes,
  type SimProcess,
  sleep,
} from '@cassiopeia/env'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { byTier } from '../../../../test/tiers'
import { type RenderEvent, Renderer } from '../../src/render/renderer'
import { type FileSettings, readFileSettings } from '../../src/render/settings'
import { Template } from '../../src/render/template'

export const FILE = '/etc/web.conf'
export const TEMPLATE =
  '{{ keys["config/mode"] }}:{% for s in services.web %} {{ s.host }}{% endfor %}'

/** How long a program works with a text that has the word "poison". */
const POISON_MS = 300

/** A simulated cluster, and hosts that render a file for a simulated program. */
export class World {
  private readonly hosts: Host[] = []

  private constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {}

  /** Begins with the mode "a", and the servers s1 to s4. */
  static async start(seed: number | string = 1): Promise<World> {
    const node = { partitionBits: byTier(10, 12) }
    const cluster = await startCluster({ simulated: true, nodes: 1, seed, node })
    const world = new World(cluster, clientOn(cluster, cluster.clientPorts()))
    await cluster.run(world.client.connect())
    await world.set('config/mode', 'a')
    for (const host of ['s1', 's2', 's3', 's4']) await world.server(host)
    return world
  }

  async set(key: string, value: unknown): Promise<void> {
    await this.cluster.run(this.client.set(key, value))
  }

  server(host: string, fields: object = {}): Promise<void> {
    const record = { id: 'web', name: 'web', host, address: '10.0.0.1', port: 80 }
    return this.set(`services/web/${host}/web`, { ...record, status: 'passing', ...fields })
  }

  async fail(...hosts: string[]): Promise<void> {
    for (const host of hosts) await this.server(host, { status: 'critical' })
  }

  advance(ms: number): Promise<void> {
    return this.cluster.advance(ms)
  }

  async host(fields: object = {}, template = TEMPLATE, chance?: number): Promise<Host> {
    const machine = this.cluster.simulation.process(`h${this.hosts.length + 1}`)
    const host = new Host(this.cluster, machine, fields, template, chance)
    this.hosts.push(host)
    await host.start()
    return host
  }
}

function clientOn({ contactPoints }: SimulatedCluster, ports: Ports): CassioClient {
  return new CassioClient({ contactPoints: [...contactPoints], ports })
}

/**
 * The check refuses a text with "typo". The reload refuses one with "clash", and never ends for one
 * with "hang". The program fails soon after it has loaded one with "poison".
 */
export class Host {
  renderer!: Renderer
  readonly events: RenderEvent[] = []
  /** Each text that the program has loaded, and each that the check has seen. */
  readonly loaded: string[] = []
  readonly checked: string[] = []
  readonly mirrored: string[] = []
  isDown = false
  /** The reload command appends this to the file. */
  appendix = ''
  private loadedAtMs = 0

  constructor(
    private readonly cluster: SimulatedCluster,
    readonly machine: SimProcess,
    private readonly fields: object,
    public template: string,
    /** The share of the spread that this host waits. Default: a random one. */
    private readonly chance?: number,
  ) {}

  get obstacle(): string | undefined {
    return this.renderer.status.obstacle?.kind
  }

  get isBroken(): boolean {
    const ageMs = this.cluster.simulation.nowMs - this.loadedAtMs
    return this.isDown || (this.loaded.at(-1)?.includes('poison') === true && ageMs >= POISON_MS)
  }

  text(): Promise<string | undefined> {
    const { disk } = this.machine.ports
    return this.cluster.run(disk.readFile(FILE).then(String, () => undefined))
  }

  /** Changes the file as another program would. @param text Undefined deletes it. */
  edit(text: string | undefined): Promise<void> {
    const { disk } = this.machine.ports
    return this.cluster.run(text ? overwrite(disk, FILE, Buffer.from(text)) : disk.unlink(FILE))
  }

  async restart(accept = false): Promise<void> {
    this.machine.kill()
    this.machine.restart()
    await this.start(accept)
  }

  async start(accept = false): Promise<void> {
    const { ports, name } = this.machine
    const client = clientOn(this.cluster, ports)
    const given = { template: 't', file: FILE, run: 'reload', spread: '0', ...this.fields }
    const options = {
      settings: readFileSettings(given) as FileSettings,
      template: new Template(this.template, 't'),
      host: name,
      client,
      mirror: (prefix: string) => {
        this.mirrored.push(prefix)
        return client.mirror(prefix)
      },
      ports: {
        ...ports,
        random: Object.assign(Object.create(ports.random), {
          unit: () => this.chance ?? ports.random.unit(),
        }),
        probes: this.probes(ports),
        files: this.files(ports),
      },
      accept,
      onEvent: (event: RenderEvent) => this.events.push(event),
    }
    this.renderer = await this.cluster.run(async () => {
      await ports.disk.makeDirectory('/etc')
      return Renderer.open(options)
    })
    void this.renderer.run()
  }

  /** Nothing is restored when a process dies, as after a power cut. */
  private files({ disk }: Ports): ConfigFiles {
    const factsOf = (bytes: Buffer) => ({ mode: 0o644, uid: 0, gid: 0, version: String(bytes) })
    return {
      resolve: async (path) => path,
      read: (path) => disk.readFile(path),
      stat: (path) => disk.readFile(path).then(factsOf, () => undefined),
      isMounted: async () => false,
      async overwrite(path, bytes) {
        if (bytes?.includes('huge')) throw new Error('no space left on device')
        if (bytes !== undefined) await overwrite(disk, path, bytes)
      },
      copyAccess: async () => {},
      restoreAtDeath: async () => async () => {},
      signal: () => Promise.reject(new Error('no such process')),
    }
  }

  private probes({ disk, timers }: Ports): Probes {
    return {
      request: async () => ({ code: this.isBroken ? 500 : 200, output: '' }),
      run: async (command, _signal, options) => {
        await sleep(timers, 20)
        const text = String(
          await disk.readFile(command === 'check' ? FILE : options!.environment!.FILE!),
        )
        if (command !== 'reload') {
          this.checked.push(text)
          return text.includes('typo') ? { code: 7, output: 'bad\nword' } : { code: 0, output: '' }
        }
        if (text.includes('hang')) return new Promise(() => {})
        if (text.includes('clash')) return { code: 1, output: '' }
        this.loaded.push(text)
        if (this.appendix) await overwrite(disk, FILE, Buffer.from(text + this.appendix))
        this.loadedAtMs = this.cluster.simulation.nowMs
        return { code: 0, output: '' }
      },
    }
  }
}

/** A power cut in between leaves the file empty or torn. */
async function overwrite(disk: Disk, path: string, bytes: Buffer): Promise<void> {
  const file = await disk.open(path, 'append')
  await file.truncate(0)
  await file.sync()
  await file.append([bytes])
  await file.sync()
  await file.close()
}
