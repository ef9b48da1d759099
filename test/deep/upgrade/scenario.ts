/**
 * The life of a cluster across an upgrade. `run.js` starts it.
 *
 * The release writes `stored.ts` once, holds `holders.ts`, and runs `loads.ts` until the end. All
 * three are checked after each node's upgrade, and the data also in a restored backup.
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN, parseAddress } from '@cassiopeia/protocol'
import { startSeaweed } from '../../buckets/seaweed'
import { releasedCaller } from '../../formats/mixed-cluster'
import { type Child, Cluster, type NodeProcess, type Secret } from '../../integration/processes'
import { Workload } from '../../integration/workload'
import { Cleanup, NODE_DEADLINE_FLAGS, until } from '../../integration/world'
import { HOLDERS, type Holder } from './holders'
import { storeIndexedRows, writeIndexedRows } from './indexed-rows'
import { Journal } from './journal'
import { LOADS } from './loads'
import { PRESENT, Site, type Version, versionIn } from './site'
import { type Check, keyspaces, STORED } from './stored'

const OVERWRITE_PAUSE_MS = 50
/** The small memtable puts the release's data into tables, and not only into its commit log. */
const FLAGS = [...NODE_DEADLINE_FLAGS, '--nodes-on-machine', '3', '--memtable-bytes', '1MiB']
const CREATE_VIEW = `CREATE MATERIALIZED VIEW carts.by_state AS SELECT * FROM carts.orders
  WHERE state IS NOT NULL AND id IS NOT NULL PRIMARY KEY (state, id)`

export interface Settings {
  readonly release: { readonly checkout: string; readonly commit: string }
  readonly isTrial: boolean
  readonly hasDatacenters: boolean
  readonly cores: number
}

class Scenario {
  private readonly release: Version
  private readonly hasBucket = spawnSync('weed', ['version']).status === 0
  private readonly stored: Check[] = []
  private readonly holders: Holder[] = []
  private readonly journals: Journal[] = []
  private readonly overwrites = new Workload('overwritten')
  /** The loads and the programs that hold things. They end before the nodes do. */
  private readonly programs = new Cleanup()
  private cluster!: Cluster
  /** The cluster as the release's programs reach it, and as the present ones do. */
  private old!: Site
  private present!: Site
  private directory = ''
  private schedule!: Child
  /** Says by journal which writes the old backup must have, and which write came after it. */
  private saved: { required: number[]; end: number }[] = []

  constructor(
    private readonly settings: Settings,
    private readonly cleanup: Cleanup,
  ) {
    this.release = versionIn(settings.release.checkout)
  }

  async run(): Promise<void> {
    const { release, isTrial } = this.settings
    await step(`three nodes of ${release.commit} start`, () => this.found())
    await step('the release stores its data, and its programs start', () => this.fill())
    await step('status shows no problem, and the release makes a backup', () => this.prepare())
    if (isTrial) await this.tryAndGoBack()
    else await this.upgrade()
    await step(`the level rises to ${FEATURE_LEVEL_MAX}`, async () => {
      await this.expectLevel(FEATURE_LEVEL_MAX)
      await this.expectNoProblem(this.present)
      await this.check(this.old)
    })
    await step('indexes are built, a view works, and the backups continue', () =>
      this.useNewFeatures(),
    )
    await step('present programs take over', () => this.handOver())
    await step('all data outlasts kill -9 of all nodes', () => this.stopAndCrash())
    await step("the release's backup and export are read", () => this.restore())
  }

  /** Prints the warnings and errors of the nodes, for the reader of a failure. */
  printLogs(): void {
    for (const { address, allLogs } of this.cluster?.nodes ?? []) {
      const lines = allLogs.split('\n').filter((line) => !line.includes('"level":"info"'))
      console.log(`${address} has logged:\n${lines.slice(-30).join('\n')}`)
    }
  }

  private async found(): Promise<void> {
    const { release, hasDatacenters, cores } = this.settings
    const { stderr } = spawnSync(process.execPath, [this.release.program, '--version'])
    assert.match(String(stderr), new RegExp(`commit ${release.commit}`))
    this.directory = await this.cleanup.directory()
    await writeFile(join(this.directory, 'backup.key'), newSecret(), { mode: 0o600 })
    if (this.hasBucket) Object.assign(process.env, (await startSeaweed(this.cleanup)).variables)
    else console.log('left out: files and backups in a bucket, since weed is not installed')
    const flags = [
      ...FLAGS,
      ...(this.hasBucket ? ['--files', 's3://acme/files'] : []),
      ...(hasDatacenters ? ['--replicas', 'dc1=2,dc2=1', '--home', 'dc1,dc2'] : []),
    ]
    this.cluster = await Cluster.plan(this.cleanup, { flags, cores }, await this.secret('secret'))
    this.cleanup.add(() => this.programs.run())
    for (const node of this.cluster.nodes) node.program = this.release.program
    if (hasDatacenters) this.cluster.nodes[2]!.variables = { CASSIO_DATACENTER: 'dc2' }
    await this.cluster.startAll()
    this.old = await Site.open(this.cluster, this.release, this.programs)
    this.present = await Site.open(this.cluster, PRESENT, this.programs)
    await this.expectLevel(FEATURE_LEVEL_MIN)
    await until('all lanes have their shares', async () => {
      const { client } = this.old
      const [{ members }, { move }] = [await client.status(), await client.members()]
      return !move && members.filter(({ role }) => role === 'normal').length === 3 * cores
    })
  }

  private async fill(): Promise<void> {
    const { old, cluster, release, programs } = this
    await old.cassio('tls', 'require', '--yes')
    const factors = this.settings.hasDatacenters ? { dc1: 2, dc2: 1 } : undefined
    this.stored.push(await keyspaces(old, factors ? { factors } : { replicationFactor: 3 }))
    for (const store of [...STORED, storeIndexedRows]) this.stored.push(await store(old))
    if (this.hasBucket) {
      await until('the large file is in the bucket', async () => {
        return (await old.client.status()).files?.progress?.files === 1
      })
    }
    for (const hold of HOLDERS) this.holders.push(await hold(old))
    for (const start of [...LOADS, writeIndexedRows]) {
      this.journals.push(new Journal(await start(old)))
    }
    const caller = await releasedCaller({ cluster, released: release }, programs)
    const get = (key: string) => pause(OVERWRITE_PAUSE_MS).then(() => caller.get(key))
    this.overwrites.run({ ...caller, get }, 1)
    programs.add(() => this.stopLoads())
    await this.check(old)
  }

  /** Step 1 of the manual. */
  private async prepare(): Promise<void> {
    // A new cluster has only full backups until its replicas were compared.
    await this.old.cassio('repair')
    await this.expectNoProblem(this.old)
    const required = this.journals.map(({ acknowledged }) => [...acknowledged])
    await this.old.cassio('backup', ...this.backups('before'))
    this.saved = this.journals.map(({ begun }, i) => ({ required: required[i]!, end: begun }))
    await this.old.cassio('export', join(this.directory, 'export.jsonl'), '--prefix', 'stored/')
    const every = ['--every', '40s', '--json']
    this.schedule = this.old.start('backup', ...this.backups('schedule'), ...every)
    await this.untilNextPoint()
  }

  /** The manual's rolling upgrade, with a check of everything in each mix of versions. */
  private async upgrade(): Promise<void> {
    for (const node of this.cluster.nodes) {
      await step(`${node.address} is upgraded`, async () => {
        await exchange(node, PRESENT)
        if (node === this.cluster.nodes.at(-1)) return
        await this.check(this.old)
        await this.expectLevel(FEATURE_LEVEL_MIN)
        await this.expectHeldBack()
      })
    }
  }

  /** The manual's way back. Each node stops as soon as the one before it is ready. */
  private async tryAndGoBack(): Promise<void> {
    const level = FEATURE_LEVEL_MIN
    const limit = ['--feature-level-max', `${level}`]
    const restartAll = async (flags: string[]) => {
      for (const node of this.cluster.nodes) await exchange(node, PRESENT, flags)
    }
    await step(`all nodes are upgraded, and hold the level ${level}`, async () => {
      await restartAll(limit)
      await this.check(this.present)
      await this.expectLevel(level)
      await this.expectHeldBack()
    })
    await step('all nodes go back to the release', async () => {
      for (const node of this.cluster.nodes) {
        await until(`${node.address} keeps no hints`, async () => {
          assert.match(
            await this.present.cassio('status', '--verbose', '--contact', node.address),
            /no hints kept/,
          )
          return true
        })
        await exchange(node, this.release)
      }
      await this.check(this.old)
    })
    await step('all nodes are upgraded again', () => restartAll(limit))
    await step('all nodes restart without the limit', () => restartAll([]))
  }

  private async useNewFeatures(): Promise<void> {
    const { present, cluster } = this
    await this.untilNextPoint()
    await this.stopSchedule()
    await until('all nodes have built the indexes', async () => {
      const { indexes = [] } = await present.client.status()
      return indexes.length === 4 && indexes.every((it) => it.isBuilt && it.membersMissing === 0)
    })
    await present.cassio('cql', CREATE_VIEW)
    const orders = this.journals.at(-1)!
    const required = [...orders.acknowledged]
    const driver = present.cql(cluster.addresses.slice(0, 1), 'dc1')
    const select = () => driver.execute("SELECT id FROM carts.by_state WHERE state = 'paid'")
    await until('the view is built', select)
    const ids = (await select()).rows.map(({ id }) => id)
    orders.judge(ids, required, orders.begun)
    await present.cassio('backup', ...this.backups('schedule'))
  }

  private async handOver(): Promise<void> {
    await this.check(this.present)
    for (const holder of this.holders.splice(0)) await holder.handOver(this.present)
  }

  private async stopAndCrash(): Promise<void> {
    await this.stopLoads()
    for (const journal of this.journals) {
      await journal.checkFollowers()
      const { load, acknowledged, failures, longestMs } = journal
      const counts = `${acknowledged.length} acknowledged, ${failures.length} failed`
      console.log(`  ${load.name}: ${counts}, the longest took ${Math.round(longestMs)} ms`)
      for (const message of new Set(failures.map(String))) console.log(`    ${message}`)
    }
    await this.cluster.killAll()
    await this.cluster.startAll()
    const site = await Site.open(this.cluster, PRESENT, this.programs)
    for (const journal of this.journals) await journal.check(site)
    for (const check of this.stored) await check(site, false)
    await this.overwrites.verify(site.client, 'ALL')
    assert.deepEqual(this.overwrites.lies, [])
    await site.client.keyspaces.undrop('dropped')
    assert.equal(await site.client.keyspace('dropped').get('{7}1099'), 99)
    await site.cassio('repair', '--full')
    await site.cassio('backups', ...this.backups('schedule'), '--test')
    const logs = this.cluster.nodes.flatMap(({ allLogs }) => allLogs.split('\n'))
    const errors = logs.filter((line) => line.includes('"level":"error"'))
    assert.deepEqual(errors, [])
  }

  /** Restores into a new cluster of the present version, which has one node and another secret. */
  private async restore(): Promise<void> {
    await this.programs.run()
    await this.cluster.killAll()
    const plan = { nodes: 1, rf: 1, flags: FLAGS }
    const cluster = await Cluster.start(this.cleanup, plan, await this.secret('second-secret'))
    const site = await Site.open(cluster, PRESENT, this.cleanup)
    await site.cassio('restore', ...this.backups('before'), '--accept')
    for (const check of this.stored) await check(site, true)
    for (const [i, { required, end }] of this.saved.entries()) {
      const journal = this.journals[i]!
      const found = await journal.load.read(site)
      if (journal.load.isLeased) assert.deepEqual(found, [])
      else journal.judge(found, required, end)
    }
    await site.cassio('import', join(this.directory, 'export.jsonl'), '--verify')
  }

  /** Waits until each load has made progress, and then checks everything through `site`. */
  private async check(site: Site): Promise<void> {
    await Promise.all(this.journals.map((journal) => journal.untilProgress()))
    for (const journal of this.journals) {
      await journal.check(site)
      await journal.checkFollowers()
    }
    assert.deepEqual([...this.overwrites.failed, ...this.overwrites.lies], [])
    for (const check of this.stored) await check(site, false)
    for (const holder of this.holders) await holder.check(site)
    assert.match(await site.http('GET', '/metrics'), /^cassiopeia_/m)
  }

  private async expectLevel(level: number): Promise<void> {
    for (const address of this.cluster.addresses) {
      await until(`${address} has the level ${level}`, async () => {
        return (await this.old.client.status(address)).featureLevel === level
      })
    }
  }

  private async expectNoProblem(site: Site): Promise<void> {
    await until('status shows no problem', async () => {
      const { problems } = await site.client.status()
      // Slowness is a problem of the machine, on which other tests may run.
      const others = problems!.filter(({ kind }) => !kind.endsWith('-slow'))
      assert.deepEqual(others, [])
      return true
    })
    assert.doesNotMatch(await site.cassio('status'), /held back/)
  }

  /** The first node runs the present version, and the last one holds the level back. */
  private async expectHeldBack(): Promise<void> {
    const [first, , last] = this.cluster.nodes as NodeProcess[]
    const status = await this.present.cassio('status', '--contact', first!.address)
    // Lanes are listed by their own ports, which follow that of their machine.
    const { host, port } = parseAddress(last!.address)
    const member = `${host}:${this.settings.cores > 1 ? port + 1 : port}`
    assert.match(status, new RegExp(`held back:(\\n.*)*\\n +${member} `))
  }

  private async untilNextPoint(): Promise<void> {
    const points = () => this.schedule.stdout.match(/"kind":/g)?.length ?? 0
    const before = points()
    await until('the schedule saves a point', () => {
      assert(points() > before, this.schedule.stderr)
      return true
    })
  }

  private async stopSchedule(): Promise<void> {
    this.schedule.signal('SIGTERM')
    const { code, stdout, stderr } = await this.schedule.exited
    assert.equal(code, 0, stderr)
    const kinds = [...stdout.matchAll(/"kind":"(\w+)"/g)].map(([, kind]) => kind)
    console.log(`  the schedule has saved: ${kinds.join(', ')}\n${stderr}`.trimEnd())
  }

  private async stopLoads(): Promise<void> {
    await Promise.all([this.overwrites, ...this.journals].map((each) => each.stop()))
  }

  /** Returns the arguments for an address of backups. */
  private backups(name: string): string[] {
    const address = this.hasBucket ? `s3://acme/${name}` : join(this.directory, name)
    return [address, '--key-file', join(this.directory, 'backup.key')]
  }

  private async secret(name: string): Promise<Secret> {
    const secret = { text: newSecret(), file: join(this.directory, name) }
    await writeFile(secret.file, secret.text, { mode: 0o600 })
    return secret
  }
}

const newSecret = () => randomBytes(32).toString('hex')

/** Steps 3 and 4 of the manual. */
async function exchange(node: NodeProcess, version: Version, flags: string[] = []): Promise<void> {
  const { code, stderr } = await node.stop()
  assert.equal(code, 0, stderr)
  node.program = version.program
  node.flagsOfBuild = flags
  node.start()
  await until(`${node.address} is ready`, async () => {
    const answer = await fetch(`http://${node.address}/ready`)
    assert.equal(answer.status, 200, await answer.text())
    return true
  })
}

async function step(title: string, work: () => Promise<void>): Promise<void> {
  const startedMs = performance.now()
  await work()
  console.log(`passed: ${title} (${Math.round((performance.now() - startedMs) / 1_000)} s)`)
}

export async function main(settings: Settings): Promise<void> {
  const cleanup = new Cleanup()
  const scenario = new Scenario(settings, cleanup)
  // The S3 server and the agent would outlive this process.
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, () => cleanup.run().finally(() => process.exit(1)))
  }
  try {
    await scenario.run()
  } catch (error) {
    scenario.printLogs()
    throw error
  } finally {
    await cleanup.run()
  }
}
