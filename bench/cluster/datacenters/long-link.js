/**
 * Two network namespaces and a delayed link between them. It needs root, and Debian's iproute2,
 * vde-switch and vde-wirefilter, which delay packets also on kernels without netem.
 *
 *   east ── bridge ── tap a ── wirefilter ── tap b ── bridge ── west
 */
const { execFileSync, spawn } = require('node:child_process')
const { existsSync } = require('node:fs')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')

const SIDES = {
  east: { host: '10.79.0.1', tap: 'a', mac: '02:00:00:00:00:01' },
  west: { host: '10.79.0.2', tap: 'b', mac: '02:00:00:00:00:02' },
}
/** Packets that a tap holds while wirefilter is busy. Beyond that they are lost. */
const QUEUE_PACKETS = 20_000

const ip = (...words) => execFileSync('ip', words, { encoding: 'utf8' })
const nameOf = (side) => `cassio-${process.pid}-${side}`

class LongLink {
  /** Everything is removed when this process ends. */
  static async open(latencyMs, directory) {
    const link = new LongLink()
    process.once('exit', () => link.close())
    const between = (...words) => ip('-n', nameOf('link'), ...words)
    link.addNamespace('link')
    link.run('link', ['sysctl', '-qw', `net.unix.max_dgram_qlen=${QUEUE_PACKETS}`])
    for (const [side, { host, tap, mac }] of Object.entries(SIDES)) {
      const inside = (...words) => ip('-n', nameOf(side), ...words)
      link.addNamespace(side)
      between('link', 'add', `bridge-${tap}`, 'up', 'type', 'bridge')
      between('link', 'add', side, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', nameOf(side))
      between('tuntap', 'add', `tap-${tap}`, 'mode', 'tap')
      between('link', 'set', `tap-${tap}`, 'txqueuelen', `${QUEUE_PACKETS}`)
      for (const port of [side, `tap-${tap}`]) {
        between('link', 'set', port, 'master', `bridge-${tap}`, 'up')
      }
      inside('link', 'set', 'lo', 'up')
      inside('link', 'set', 'eth0', 'address', mac, 'up')
      inside('address', 'add', `${host}/24`, 'dev', 'eth0')
      const other = Object.values(SIDES).find((each) => each.tap !== tap)
      inside('neighbour', 'add', other.host, 'lladdr', other.mac, 'dev', 'eth0')
    }
    const hub = join(directory, 'hub')
    link.start(['vde_switch', '--hub', '--tap', 'tap-a', '--sock', hub])
    while (!existsSync(join(hub, 'ctl'))) await sleep(20)
    link.start(['wirefilter', '-v', `${hub}:tap://tap-b`, '-d', `${latencyMs}`])
    return link
  }

  namespaces = []
  children = []

  hostOf(side) {
    return SIDES[side].host
  }

  /** The words before a command that runs on one side. */
  through(side) {
    return ['ip', 'netns', 'exec', nameOf(side)]
  }

  /** The bytes that have crossed in both directions, with the headers of TCP, IP and Ethernet. */
  bytes() {
    const [{ stats64 }] = JSON.parse(ip('-n', nameOf('link'), '-j', '-s', 'link', 'show', 'tap-a'))
    return stats64.rx.bytes + stats64.tx.bytes
  }

  close() {
    for (const child of this.children.splice(0)) child.kill('SIGKILL')
    for (const name of this.namespaces.splice(0)) ip('netns', 'delete', name)
  }

  addNamespace(side) {
    ip('netns', 'add', nameOf(side))
    this.namespaces.push(nameOf(side))
  }

  run(side, words) {
    ip('netns', 'exec', nameOf(side), ...words)
  }

  /** Both programs end when their standard input does. */
  start(words) {
    const [command, ...args] = [...this.through('link'), ...words]
    this.children.push(spawn(command, args, { stdio: ['pipe', 'ignore', 'inherit'] }))
  }
}

module.exports = { LongLink }
