const { mkdirSync, mkdtempSync, rmSync } = require('node:fs')
const { join } = require('node:path')
const { performance } = require('node:perf_hooks')
const { TURN_SECONDS_MIN } = require('../../common/warm-up')
const { killAll } = require('../../peers/launch')
const { GROUPS } = require('./groups')
const { unavailable: withoutRedisBenchmark } = require('./redis-benchmark')
const { Session } = require('./session')
const { PEERS, SYSTEMS } = require('./systems')

const REMOVAL_MS_MAX = 20_000

/**
 * Runs each round of all groups, and in it each system after the other, started afresh. Gathers
 * `samples`: one for each workload, system and round.
 */
class Runner {
  constructor(settings, say) {
    this.settings = settings
    this.say = say
    this.samples = []
    this.systems = {}
    this.missing = {}
    this.failures = []
    this.directory = mkdtempSync(join(settings.directory, 'cassio-compare-'))
  }

  async run() {
    const { rounds } = this.settings
    const groups = await this.groups()
    for (let round = 0; round < rounds; round += 1) {
      for (const group of groups) {
        if (group.once && round > 0) continue
        const { systems } = group
        // Another one begins in each round.
        const first = round % systems.length
        for (const system of [...systems.slice(first), ...systems.slice(0, first)]) {
          await this.perform(group, system, round)
        }
      }
    }
    this.clean()
    const { samples, systems, missing, failures } = this
    return { samples, systems, missing, failures }
  }

  /** The chosen groups, with those systems that are chosen and here. */
  async groups() {
    for (const name of this.settings.peers) {
      const reason = await PEERS[name].unavailable()
      if (reason !== undefined) this.leaveOut(name, reason)
    }
    const present = this.settings.peers.filter((name) => this.missing[name] === undefined)
    let groups = GROUPS.filter(({ name }) => this.settings.groups.includes(name))
    if (groups.some(({ byRedisBenchmark }) => byRedisBenchmark)) {
      const reason = await withoutRedisBenchmark()
      if (reason !== undefined) {
        this.leaveOut('redis-benchmark', reason)
        groups = groups.filter(({ byRedisBenchmark }) => !byRedisBenchmark)
      }
    }
    return groups
      .map((group) => ({
        ...group,
        systems: group.systems.filter((system) => present.includes(SYSTEMS[system].peer)),
      }))
      .filter(({ systems }) => systems.length > 0)
  }

  leaveOut(name, reason) {
    this.missing[name] = reason
    this.say(`${name} is left out, as it is not here: ${reason}`)
  }

  async perform(group, system, round) {
    const { peer, nodes, options, client, mustShowWarmth, once = false } = SYSTEMS[system]
    if (once && round > 0 && !group.everyRound) return
    const keys = Math.min(this.settings.keys, group.keysMax ?? Number.POSITIVE_INFINITY)
    const checkout = peer === 'checkout' ? this.settings.checkout : undefined
    const { small, measureMs } = this.settings
    const hasLongTurns = !small && group.systems.some((each) => SYSTEMS[each].mustShowWarmth)
    const settings = {
      ...this.settings,
      keys,
      checkout,
      measureMs: hasLongTurns ? Math.max(measureMs, TURN_SECONDS_MIN * 1_000) : measureMs,
      mustShowWarmth,
    }
    const directory = join(this.directory, 'data')
    const startedMs = performance.now()
    let running
    let session
    mkdirSync(directory)
    try {
      const cpus = settings.serverCpus
      running = await PEERS[peer].start({ nodes, directory, cpus, checkout, ...options })
      this.systems[system] = { version: running.version, settings: running.settings }
      const report = (workload, { warmth, ...figures }) => {
        const seconds = settings.measureMs / 1_000
        this.samples.push({ group: group.name, workload, system, round, figures, warmth, seconds })
      }
      session = new Session({ running, directory, client, settings, report })
      await group.run(session)
    } catch (error) {
      this.failures.push({
        group: group.name,
        system,
        round,
        message: error.message.split('\n', 1)[0],
      })
      this.say(`FAILED: ${error.message}`)
    } finally {
      await session?.end()
      await running?.stop()
      remove(directory)
    }
    const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1)
    this.say(`round ${round + 1} of ${settings.rounds}, ${group.name}: ${system}: ${seconds} s`)
  }

  /** Leaves no process and no file behind. */
  clean() {
    killAll()
    remove(this.directory)
  }
}

/**
 * A process that Redis has forked to write a file may outlive it by some seconds. `rmSync` tries again by itself, but
 * does not look for files that have come meanwhile.
 */
function remove(directory) {
  const untilMs = performance.now() + REMOVAL_MS_MAX
  for (;;) {
    try {
      rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
      return
    } catch (error) {
      if (performance.now() > untilMs) throw error
    }
  }
}

module.exports = { Runner }
