/**
 * The life of a cluster that goes from the last release to two lanes, and back to one core.
 * `features.js` starts it. The data, the held locks and the loads are those of the upgrade's test.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { FEATURE_LEVEL_MAX, machineOf } from '@cassiopeia/protocol'
import { type Released, unpackReleased } from '../../formats/released'
import { CASSIO } from '../../integration/processes'
import { Cleanup, NODE_DEADLINE_FLAGS } from '../../integration/world'
import { Machines, until } from '../../lanes/machines'
import { HOLDERS } from '../upgrade/holders'
import { Journal } from '../upgrade/journal'
import { LOADS } from '../upgrade/loads'
import { PRESENT, Site } from '../upgrade/site'
import { type Check, keyspaces, STORED } from '../upgrade/stored'
import { cqlIndexesViewsAndVectors, hostsSeenBy, routesToLanes } from './cql-checks'
import { FEATURES } from './feature-checks'
import { checkBlockedPorts, sdkLoad } from './sdk-checks'

const SECRET = 'known to these three machines'
const FLAGS = [...NODE_DEADLINE_FLAGS, '--memtable-bytes', '1MiB']
/** Six members need more of the processor than three, so the loads pause longer. */
const PAUSE_FACTOR = 3

class Trial {
  readonly outcomes = new Map<string, boolean>()
  private readonly stored = new Map<string, Check>()
  private readonly sdks = new Map<string, Released>()
  /** The SDKs of all versions keep their clients, and write until the cluster has one core again. */
  private readonly writers: Journal[] = []
  private cluster!: InstanceType<typeof Machines>
  private site!: Site
  private hosts: unknown

  /** @param cleanup Ends the present cluster and its clients. */
  constructor(
    private readonly directory: string,
    private readonly cleanup: Cleanup,
  ) {}

  async run(): Promise<void> {
    await this.step('the last release stores data, and is upgraded', () => this.upgrade())
    await this.switchUnderLoad()
    await this.tryFeatures()
    await this.row('a killed lane 1, then a killed lane 0', () => this.killLanes())
    await this.row('a killed machine', () => this.killMachine())
    await this.row('a full backup and an increment', () => this.backUp())
    await this.row('back to one core', () => this.switchBack())
    for (const writer of this.writers) {
      await this.row(`${writer.load.name}: no failed call through all of this`, async () => {
        await writer.untilProgress()
        await writer.check(this.site)
      })
    }
    await this.row('a restore from lanes into a plain node', () => this.restoreToPlain())
    await this.row('a restore from plain nodes into lanes in two datacenters', () =>
      this.restoreToLanes(),
    )
  }

  private async upgrade(): Promise<void> {
    const { directory, stored, sdks } = this
    const released = await unpackReleased(join(directory, 'released'))
    const command = [process.execPath, released.program]
    sdks.set('the release', released)
    sdks.set('today', PRESENT)
    for (const words of [['create-ca'], ['create-client', 'billing']]) {
      execFileSync(process.execPath, [CASSIO, 'cert', ...words], { cwd: directory, stdio: 'pipe' })
    }
    await this.found({ count: 3, cores: null, command }, (at) => [
      ...['--rack', `rack${at}`, '--tls-ca', join(directory, 'certs/ca.crt')],
      ...['--audit-log', join(directory, `audit${at}`), '--audit-prefixes', 'audited/,sql/people/'],
    ])
    const { site, cluster } = this
    stored.set('keyspaces', await keyspaces(site, { replicationFactor: 3 }))
    // The packed release has no SQLite.
    const withSql = STORED.filter(({ name }) => name === 'tables')
    await this.store(STORED.filter((each) => !withSql.includes(each)))
    for (const machine of cluster.machines) {
      await machine.restart({ command: [process.execPath, CASSIO] })
      await cluster.untilAlive()
    }
    for (const address of cluster.addresses) {
      await until('the feature level has risen', async () => {
        return (await site.client.status(address)).featureLevel === FEATURE_LEVEL_MAX
      })
    }
    await this.store([...withSql, cqlIndexesViewsAndVectors])
    this.hosts = await hostsSeenBy(site)
    await site.cassio('backup', join(directory, 'plain'), '--unencrypted')
  }

  private async store(stores: typeof STORED): Promise<void> {
    for (const store of stores) {
      const title = store.name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
      await this.row(`stored before the split: ${title}`, async () => {
        this.stored.set(title, await store(this.site))
      })
    }
  }

  private async switchUnderLoad(): Promise<void> {
    const { site, cluster, writers } = this
    const programs = new Cleanup()
    this.cleanup.add(() => programs.run())
    const loaded = await Site.open(site.cluster, PRESENT, programs)
    const holders = await Promise.all(HOLDERS.map((hold) => hold(loaded)))
    const journals: Journal[] = []
    for (const start of LOADS) {
      const load = await start(loaded)
      journals.push(new Journal({ ...load, pauseMs: PAUSE_FACTOR * load.pauseMs }))
    }
    for (const [name, { sdk }] of this.sdks)
      writers.push(new Journal(await sdkLoad(site, name, sdk)))
    this.cleanup.add(() => Promise.all([...writers, ...journals].map((each) => each.stop())))

    await this.step('a rolling restart with --cores 2, and members --add', async () => {
      for (const [at, machine] of cluster.machines.entries()) {
        // The first machine keeps a client's address on one lane.
        const spread = at === 0 ? [] : ['--spread', 'connections']
        await machine.restart({ cores: 2, flags: [...machine.options.flags!, ...spread] })
        await cluster.untilAlive()
      }
      await this.followCores()
    })
    for (const journal of journals) {
      const { name, followers = {} } = journal.load
      await this.row(
        `during the switch: ${[name, ...Object.keys(followers)].join(', ')}`,
        async () => {
          await journal.untilProgress().finally(() => journal.stop())
          await journal.check(site)
          await journal.checkFollowers()
          for (const { message } of journal.failures)
            console.log(`  an allowed failure: ${message}`)
        },
      )
    }
    for (const [at, holder] of holders.entries()) {
      await this.row(`held during the switch: ${HOLDERS[at]!.name}`, async () => {
        await holder.check(loaded)
        await holder.handOver(loaded)
      })
    }
    await programs.run()
  }

  private async tryFeatures(): Promise<void> {
    const { site, directory } = this
    for (const [name, check] of this.stored) {
      await this.row(`read after the split: ${name}`, () => check(site, false))
    }
    for (const [name, check] of Object.entries(FEATURES)) {
      await this.row(name, () => check(site, directory))
    }
    await this.row("Node's CQL driver sees the same hosts, ids and tokens", async () => {
      assert.deepEqual(await hostsSeenBy(site), this.hosts)
    })
    if (routesToLanes === undefined) console.log('left out: Python, see test/deep/cql/install.sh')
    else await this.row("Python's CQL driver routes to lanes", () => routesToLanes!(site))
    for (const [name, { sdk }] of this.sdks) {
      await this.row(`SDK of ${name}: either lane as contact, lanes' ports blocked`, () =>
        checkBlockedPorts(site, sdk),
      )
    }
  }

  private async killLanes(): Promise<void> {
    const machine = this.cluster.machines[1]!
    for (const lane of [1, 0]) {
      const pid = machine.lanePids()[lane]!
      process.kill(pid, 'SIGKILL')
      await this.stored.get('keys')!(this.site, false)
      await until('the lane runs again', () => (machine.lanePids()[lane] ?? pid) !== pid)
      await this.cluster.untilAlive()
    }
    await this.checkStored(false)
  }

  private async killMachine(): Promise<void> {
    const machine = this.cluster.machines[2]!
    await machine.kill()
    try {
      await Promise.all(this.writers.map((writer) => writer.untilProgress()))
      // A refused login is final only if all contact points refuse it.
      const running = { ...this.site.cluster, addresses: this.cluster.addresses.slice(0, 2) }
      const site = await Site.open(
        { ...running, nodes: running.nodes.slice(0, 2) },
        PRESENT,
        this.cleanup,
      )
      for (const check of this.stored.values()) await check(site, false)
    } finally {
      machine.start()
      await this.cluster.untilAlive()
    }
  }

  private async backUp(): Promise<void> {
    const { site, directory } = this
    const save = () => site.cassio('backup', join(directory, 'lanes'), '--unencrypted', '--json')
    // Backups are full until the replicas have been compared.
    await site.cassio('repair')
    assert.match(await save(), /"kind": ?"full"/)
    await site.client.set('in the increment', true)
    assert.match(await save(), /"kind": ?"incr/)
  }

  private async switchBack(): Promise<void> {
    const restartAll = async () => {
      for (const machine of this.cluster.machines) {
        await machine.restart({ cores: 1 })
        await this.cluster.untilAlive()
      }
    }
    await restartAll()
    await this.followCores()
    await restartAll()
    await until("the members have their machines' addresses", async () => {
      const { members } = await this.site.client.status()
      return members.every(({ address }) => this.cluster.addresses.includes(address))
    })
    await this.checkStored(false)
  }

  private async restoreToPlain(): Promise<void> {
    await this.found({ count: 1, cores: 1 }, () => ['--rf', '1'])
    await this.site.cassio('restore', join(this.directory, 'lanes'), '--accept')
    await this.checkStored(true)
    assert.equal(await this.site.client.get('in the increment'), true)
  }

  private async restoreToLanes(): Promise<void> {
    const scheme = ['--replicas', 'dc1=2,dc2=1', '--home', 'dc1']
    await this.found({ count: 3, cores: 2 }, (at) => [
      ...scheme,
      '--datacenter',
      at < 2 ? 'dc1' : 'dc2',
    ])
    const { site } = this
    await site.cassio('restore', join(this.directory, 'plain'), '--accept')
    await this.checkStored(true)
    const remote = site.newClient({ secret: SECRET, datacenter: 'dc2' })
    await remote.connect()
    for (let n = 0; n < 20; n += 1) {
      assert.equal(await remote.increment(`far/${n}`), 1)
      await remote.set(`near/${n}`, n, { consistency: 'EACH_QUORUM' })
      assert.equal(await remote.get(`near/${n}`, { consistency: 'LOCAL_ONE' }), n)
      assert.equal(new Set(remote.where(`near/${n}`).replicas.map(machineOf)).size, 3)
    }
  }

  /** Ends the present cluster, and founds another. */
  private async found(options: object, flagsAt: (at: number) => string[]): Promise<void> {
    await this.cleanup.run()
    const cluster = new Machines({ ...options, secret: SECRET })
    this.cluster = cluster
    this.cleanup.add(() => cluster.stop())
    const { addresses, machines: nodes } = cluster
    for (const [at, machine] of nodes.entries())
      machine.start({ flags: [...FLAGS, ...flagsAt(at)] })
    await Promise.all(nodes.map((machine) => machine.untilFormed()))
    await cluster.untilShared()
    this.site = await Site.open({ addresses, nodes, secret: SECRET }, PRESENT, this.cleanup)
  }

  private async followCores(): Promise<void> {
    await this.site.cassio('members', '--add', this.cluster.addresses.join(), '--yes')
    await this.cluster.untilShared()
  }

  private async checkStored(isRestored: boolean): Promise<void> {
    for (const check of this.stored.values()) await check(this.site, isRestored)
  }

  /** A row without which the trial cannot go on. */
  private async step(title: string, work: () => Promise<void>): Promise<void> {
    await this.row(title, work)
    assert(this.outcomes.get(title), title)
  }

  private async row(title: string, work: () => Promise<void>): Promise<void> {
    const startedMs = performance.now()
    try {
      await work()
      this.outcomes.set(title, true)
      console.log(`passed: ${title} (${Math.round((performance.now() - startedMs) / 1_000)} s)`)
    } catch (error) {
      this.outcomes.set(title, false)
      console.log(`FAILED: ${title}:`, inspect(error, { depth: 4 }))
      for (const { address, log } of this.cluster?.machines ?? []) {
        const warnings = log.filter(({ level }) => level === 'warn' || level === 'error').slice(-3)
        for (const line of warnings) console.log(`  ${address}: ${JSON.stringify(line)}`)
      }
    }
  }
}

/** @returns whether all rows have passed. */
export async function main(): Promise<boolean> {
  const [files, processes] = [new Cleanup(), new Cleanup()]
  const trial = new Trial(await files.directory(), processes)
  files.add(() => processes.run())
  // The agent would outlive this process.
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, () => files.run().finally(() => process.exit(1)))
  }
  try {
    await trial.run()
  } finally {
    console.log('\n| with lanes | outcome |\n| --- | --- |')
    for (const [title, works] of trial.outcomes)
      console.log(`| ${title} | ${works ? 'works' : 'FAILS'} |`)
    await files.run()
  }
  return [...trial.outcomes.values()].every(Boolean)
}
