import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  CassioClient,
  type ClientOptions,
  type Explanation,
  type NodeStatus,
} from '@cassiopeia/client'
import { byTier } from '../tiers'
import {
  CLIENT_DEADLINES,
  type Cleanup,
  COMMAND_DEADLINES,
  freePorts,
  LOCAL_HOST,
  ROOT,
  until,
} from './world'

/** Real `cassio` processes, from the build: `npm run build` comes first. */

export { ROOT }
export const CASSIO = join(ROOT, 'packages', 'cli', 'bin', 'cassio.js')

/** The program that runs `cassio`, and its flags. `test/laptops/run.js` names Bun or Deno. */
const [RUNTIME = process.execPath, ...RUNTIME_FLAGS]: string[] = JSON.parse(
  process.env.CASSIO_TEST_RUNTIME ?? '[]',
)

/** A test may fail, or be killed with its worker: a node that has lost its parent stops by itself. */
const NODE_STDIO = ['ignore', 'pipe', 'pipe', 'ipc'] as const

/** Fewer partitions make starts, scans and repairs cheaper. The search has the default of 12. */
export const PARTITION_BITS: number = byTier(10, 12)

export interface Exit {
  readonly code: number | null
  readonly signal: string | null
}

export interface Finished extends Exit {
  readonly stdout: string
  readonly stderr: string
}

/** Ours without what would set options of `cassio` behind a test's back. */
function environment(more: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(CASSIO|OTEL)_/.test(name))
  return { ...Object.fromEntries(inherited), NO_COLOR: '1', ...more }
}

/** A child process and all that it has said. */
export class Child {
  stdout = ''
  stderr = ''
  /** Set once it has ended and its output is complete. */
  exit: Exit | undefined
  readonly exited: Promise<Finished>

  constructor(readonly process: ChildProcess) {
    process.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.stdout += text
    })
    process.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text
    })
    this.exited = new Promise((resolve) => {
      process.on('close', (code, signal) => {
        this.exit = { code, signal }
        resolve({ code, signal, stdout: this.stdout, stderr: this.stderr })
      })
    })
  }

  get pid(): number {
    return this.process.pid!
  }

  signal(signal: NodeJS.Signals): void {
    // After its end the pid may be another's.
    if (this.exit === undefined) this.process.kill(signal)
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL')
    await this.exited
  }
}

export interface SpawnOptions {
  /** Another version's command. */
  readonly program?: string
  readonly environment?: Readonly<Record<string, string>>
  readonly input?: string | Promise<string>
}

function spawnNode(args: readonly string[], options: SpawnOptions, cleanup: Cleanup): Child {
  const child = spawn(RUNTIME, [...RUNTIME_FLAGS, ...args], {
    cwd: ROOT,
    env: environment(options.environment),
    stdio: 'pipe',
  })
  const found = new Child(child)
  cleanup.add(() => found.kill())
  child.stdin.on('error', () => {})
  void Promise.resolve(options.input ?? '').then((text) => child.stdin.end(text))
  return found
}

/** Starts `cassio` with these arguments; it is killed at the latest by `cleanup`. */
export function startCassio(
  args: readonly string[],
  cleanup: Cleanup,
  options: SpawnOptions = {},
): Child {
  if (!existsSync(join(ROOT, 'packages', 'cli', 'dist', 'main.js'))) {
    throw new Error('tests of real processes run the build: npm run build')
  }
  return spawnNode([options.program ?? CASSIO, ...args], options, cleanup)
}

/** Runs `cassio` to its end, with long deadlines unless `--timeout-ms` is given. */
export function cassio(
  args: readonly string[],
  cleanup: Cleanup,
  options: SpawnOptions = {},
): Promise<Finished> {
  const variables = { ...COMMAND_DEADLINES, ...options.environment }
  return startCassio(args, cleanup, { ...options, environment: variables }).exited
}

/** Runs a script that was not written for this project's modules alone, in the project's root. */
export function runScript(
  script: string,
  type: 'module' | 'commonjs',
  cleanup: Cleanup,
  options: SpawnOptions = {},
): Promise<Finished> {
  return spawnNode([`--input-type=${type}`, '-e', script], options, cleanup).exited
}

export interface LogLine {
  readonly level: string
  readonly event: string
  readonly [field: string]: unknown
}

export interface NodePlan {
  readonly port: number
  /** Where others find it: HOST:PORT. */
  readonly address: string
  readonly directory: string
  readonly members: readonly string[]
  readonly flags: readonly string[]
}

/** One node: a data directory and an address, and the process that serves it while there is one. */
export class NodeProcess {
  readonly address: string
  readonly directory: string
  /** The command that the next start runs: the build's, or another version's. */
  program = CASSIO
  /** Further flags for starts of the build's command, which other versions may not know. */
  flagsOfBuild: readonly string[] = []
  /** Further variables for its starts. */
  variables: Readonly<Record<string, string>> = {}
  /** What all starts wrote to standard error, and the latest start to standard output. */
  private logs = ''
  private child: Child | undefined

  constructor(private readonly plan: NodePlan) {
    this.address = plan.address
    this.directory = plan.directory
  }

  /**
   * @param members The list to start with, when not its own.
   * @param more Flags after its own: of two that are the same, the later wins.
   */
  start(members: readonly string[] = this.plan.members, more: readonly string[] = []): void {
    const { port, address, directory, flags } = this.plan
    const listen = `${LOCAL_HOST}:${port}`
    const args = ['node', '--listen', listen, '--members', members.join(), '--data', directory]
    if (this.program === CASSIO) args.push(...this.flagsOfBuild)
    if (address !== listen) args.push('--advertise', address)
    const child = spawn(RUNTIME, [...RUNTIME_FLAGS, this.program, ...args, ...flags, ...more], {
      cwd: ROOT,
      env: environment(this.variables),
      stdio: [...NODE_STDIO],
    })
    this.logs += this.child?.stderr ?? ''
    this.child = new Child(child)
  }

  get pid(): number {
    return this.current.pid
  }

  get isRunning(): boolean {
    return this.child !== undefined && this.child.exit === undefined
  }

  get exited(): Promise<Finished> {
    return this.current.exited
  }

  /** Everything it ever logged, in all its starts. */
  get allLogs(): string {
    return this.logs + (this.child?.stderr ?? '')
  }

  /** What the latest start has logged so far. */
  get log(): LogLine[] {
    const whole = this.current.stderr.split('\n').slice(0, -1)
    return whole.flatMap((line) => (line.startsWith('{') ? [JSON.parse(line) as LogLine] : []))
  }

  /** Whether the latest start has said `listening` or `formed` on standard output. */
  hasSaid(type: 'listening' | 'formed'): boolean {
    return this.current.stdout.includes(`"type":"${type}"`)
  }

  /** @throws Error with its log when it ends before it has said so. */
  async untilSaid(type: 'listening' | 'formed'): Promise<void> {
    await until(`${this.address} says ${type}`, () => !this.isRunning || this.hasSaid(type))
    if (!this.hasSaid(type)) throw new Error(`${this.address} ended:\n${this.current.stderr}`)
  }

  /** kill -9. */
  kill(): Promise<void> {
    return this.child === undefined ? Promise.resolve() : this.child.kill()
  }

  pause(): void {
    this.current.signal('SIGSTOP')
  }

  resume(): void {
    this.current.signal('SIGCONT')
  }

  /** SIGTERM, and how it ended. */
  stop(): Promise<Finished> {
    this.current.signal('SIGTERM')
    return this.current.exited
  }

  /** An empty disk in the same place. */
  wipe(): Promise<void> {
    return rm(this.directory, { recursive: true, force: true })
  }

  private get current(): Child {
    if (this.child === undefined) throw new Error(`${this.address} has not been started`)
    return this.child
  }
}

export interface Secret {
  readonly text: string
  /** Where it is written. */
  readonly file: string
}

export interface ClusterPlan {
  readonly nodes?: number
  readonly rf?: number
  readonly flags?: readonly string[]
  /** Default: `PARTITION_BITS`. */
  readonly partitionBits?: number
  /** Above 1, each node is a machine with this many lanes, which take the ports after its own. */
  readonly cores?: number
  /** What the node on a port is known as; its own address by default. */
  readonly advertise?: (port: number) => Promise<string>
}

/** Some nodes on this machine, with clients of theirs. */
export class Cluster {
  private constructor(
    readonly nodes: readonly NodeProcess[],
    readonly secret: string | undefined,
    private readonly cleanup: Cleanup,
  ) {}

  /** Makes the plan; nothing runs yet. Whatever runs later is killed by `cleanup`. */
  static async plan(
    cleanup: Cleanup,
    {
      nodes: count = 3,
      rf = 3,
      flags = [],
      partitionBits = PARTITION_BITS,
      cores = 1,
      advertise,
    }: ClusterPlan = {},
    secret?: Secret,
  ): Promise<Cluster> {
    const directory = await cleanup.directory()
    const portsEach = cores > 1 ? 1 + cores : 1
    const base = await freePorts(count * portsEach)
    const ports = Array.from({ length: count }, (_, i) => base + i * portsEach)
    const addresses: string[] = []
    for (const port of ports) addresses.push((await advertise?.(port)) ?? `${LOCAL_HOST}:${port}`)
    const all = ['--rf', String(rf), '--partition-bits', String(partitionBits), ...flags]
    if (cores > 1) all.push('--cores', String(cores))
    if (secret !== undefined) all.push('--secret-file', secret.file)
    const nodes = ports.map((port, i) => {
      const address = addresses[i]!
      const own = join(directory, String(port))
      return new NodeProcess({ port, address, directory: own, members: addresses, flags: all })
    })
    cleanup.add(() => Promise.all(nodes.map((node) => node.kill())))
    return new Cluster(nodes, secret?.text, cleanup)
  }

  /** Starts all nodes and waits until they see each other. */
  static async start(cleanup: Cleanup, plan?: ClusterPlan, secret?: Secret): Promise<Cluster> {
    const cluster = await Cluster.plan(cleanup, plan, secret)
    await cluster.startAll()
    return cluster
  }

  get addresses(): string[] {
    return this.nodes.map((node) => node.address)
  }

  async startAll(): Promise<void> {
    for (const node of this.nodes) node.start()
    await this.untilWhole()
  }

  /** kill -9 to all of them, as one. */
  async killAll(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()))
  }

  /** Resolves when each node serves, and has heard of each other that it lives. */
  async untilWhole(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.untilSaid('formed')))
    const client = await this.client()
    for (const { address } of this.nodes) {
      await until(`${address} sees all members alive`, async () => {
        const { members } = await client.status(address)
        return members.every(({ state, heartbeat }) => state === 'alive' && heartbeat > 0)
      })
    }
    await client.disconnect()
  }

  /** A client that is not connected yet; `cleanup` disconnects it. */
  newClient(options: ClientOptions = {}): CassioClient {
    const client = new CassioClient({
      contactPoints: this.addresses,
      ...CLIENT_DEADLINES,
      ...(this.secret === undefined ? {} : { secret: this.secret }),
      ...options,
    })
    this.cleanup.add(() => client.disconnect())
    return client
  }

  /** A client that is connected to each node that runs. */
  async client(options: ClientOptions = {}): Promise<CassioClient> {
    const client = this.newClient(options)
    await client.connect()
    if (options.ports === undefined) await this.untilConnected(client)
    return client
  }

  /** Waits until a client reaches each node that runs. It redials a lost node after a pause. */
  async untilConnected(client: CassioClient): Promise<void> {
    for (const { address, isRunning } of this.nodes) {
      if (isRunning) await until(`a connection to ${address}`, () => client.status(address))
    }
  }
}

/**
 * Explains a key with the votes of all replicas but `dead`. A replica has only one second for its
 * vote, and a late one says nothing about what the replica holds.
 */
export function explainFully(
  client: Pick<CassioClient, 'explain'>,
  key: string,
  dead?: string,
): Promise<Explanation> {
  return until(`all replicas vote on ${key}`, async () => {
    const explanation = await client.explain(key)
    const silent = explanation.votes.filter(({ verdict }) => verdict === 'silent')
    return silent.every(({ address }) => address === dead) && explanation
  })
}

/** What a node's status says of another. */
export function memberIn(status: NodeStatus, address: string): NodeStatus['members'][number] {
  const member = status.members.find((each) => each.address === address)
  if (member === undefined) throw new Error(`${status.address} knows no ${address}`)
  return member
}
