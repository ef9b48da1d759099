/** Nodes of a cluster as processes on loopback: founders, and those that join later. */
const { spawn } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { freePorts, stop } = require('../../common/processes')

/** A node that tells its status works for milliseconds: more often, it would be felt by every call that is measured. */
const LOOK_EVERY_MS = 1_000
const LIMIT_MS = 3_600_000

class Cluster {
  /** @param profiles Where each node leaves a profile of its processor time when it ends. */
  constructor(profiles, repository = resolve(__dirname, '../../..')) {
    this.launcher = resolve(repository, 'packages/cli/bin/cassio.js')
    this.directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
    this.flags = profiles === undefined ? [] : ['--cpu-prof', '--cpu-prof-dir', resolve(profiles)]
    this.nodes = new Map()
  }

  /** @param flags More flags for each founder. */
  async found(count, flags = []) {
    const addresses = await addressesFor(count)
    for (const address of addresses) this.start(address, '--members', addresses.join(','), ...flags)
    return addresses
  }

  /** @returns the address of a node that joins through those that are there. */
  async join(flags = []) {
    const seeds = [...this.nodes.keys()].join(',')
    const [address] = await addressesFor(1)
    this.start(address, '--join', seeds, ...flags)
    return address
  }

  start(address, ...way) {
    const data = join(this.directory, address.replace(':', '-'))
    const args = ['node', '--listen', address, ...way, '--data', data, '--log-level', 'error']
    const child = spawn(process.execPath, [...this.flags, this.launcher, ...args], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    this.nodes.set(address, child)
  }

  async kill(address) {
    const child = this.nodes.get(address)
    this.nodes.delete(address)
    await stop(child, 'SIGKILL')
  }

  async close() {
    await Promise.all([...this.nodes.values()].map((child) => stop(child)))
    rmSync(this.directory, { recursive: true, force: true })
  }
}

async function addressesFor(count) {
  return (await freePorts(count)).map((port) => `127.0.0.1:${port}`)
}

/** Looks again and again; an error is one more "not yet". @returns what was found. */
async function until(what, look, { everyMs = LOOK_EVERY_MS, withinMs = LIMIT_MS } = {}) {
  const limitMs = performance.now() + withinMs
  let failure
  for (;;) {
    try {
      const found = await look()
      if (found) return found
    } catch (error) {
      failure = error
    }
    if (performance.now() > limitMs) {
      throw new Error(`not within ${withinMs} ms: ${what}`, { cause: failure })
    }
    await sleep(everyMs)
  }
}

module.exports = { Cluster, until }
