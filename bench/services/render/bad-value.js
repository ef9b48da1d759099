const { once } = require('node:events')
const { mkdtempSync, readFileSync, statSync } = require('node:fs')
const { createServer } = require('node:http')
const { basename, join } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { Renderer, readFileSettings, Template } = require('@cassiopeia/agent')
const { CassioClient } = require('@cassiopeia/client')
const { NodeConfigFiles, nodePorts, nodeProbes } = require('@cassiopeia/env')

/** How long a program works after it has loaded the bad value. */
const BREAKS_AFTER_MS = 300
const PATIENCE_MS = 60_000

/**
 * Writes one bad value. Each host is a renderer with its own client, file and shell commands. Its
 * "program" is a log of the texts that were loaded, by which one HTTP server answers the probes.
 */
async function badValue({ client, addresses, directory: parent, hosts }, { probe, spread }) {
  const directory = mkdtempSync(join(parent, 'rollout-'))
  const name = basename(directory)
  const logOf = (host) => join(directory, `${host}.loaded`)
  const loaded = (host) => readFileSync(logOf(host), { encoding: 'utf8', flag: 'a+' })
  const hasBad = (host) => loaded(host).endsWith('bad')
  const server = createServer(({ url }, response) => {
    const host = url.slice(1)
    const isBroken = hasBad(host) && Date.now() - statSync(logOf(host)).mtimeMs > BREAKS_AFTER_MS
    response.writeHead(isBroken ? 500 : 200).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  await client.set('config/mode', 'good')
  const template = new Template('{{ keys["config/mode"] }}', 'template')
  const ports = { ...nodePorts(), probes: nodeProbes(), files: new NodeConfigFiles() }
  const start = async (_, i) => {
    const host = `h${i}`
    const own = new CassioClient({ contactPoints: addresses })
    const settings = readFileSettings({
      template: 'template',
      file: join(directory, host),
      name,
      spread,
      run: 'cat "$FILE" >> "$FILE.loaded"',
      probe: probe ? `http://127.0.0.1:${server.address().port}/${host}` : undefined,
    })
    const mirror = (prefix) => own.mirror(prefix)
    const renderer = await Renderer.open({ settings, template, host, client: own, mirror, ports })
    void renderer.run()
    return { host, own, renderer }
  }
  const all = await Promise.all(Array.from({ length: hosts }, start))
  await until(() => all.every(({ renderer }) => renderer.status.written === 1))
  await client.set('config/mode', 'bad')
  const hasDecided = ({ written, obstacle }) => written === 2 || obstacle?.kind === 'verdict'
  await until(() => all.every(({ renderer }) => hasDecided(renderer.status)))
  await Promise.all(all.map(({ renderer, own }) => renderer.close().then(() => own.disconnect())))
  server.close()
  return {
    reached: all.filter(({ host }) => loaded(host).includes('bad')).length,
    broken: all.filter(({ host }) => hasBad(host)).length,
  }
}

async function until(isMet) {
  const endMs = performance.now() + PATIENCE_MS
  while (!isMet()) {
    if (performance.now() > endMs) throw new Error(`not within ${PATIENCE_MS} ms: ${isMet}`)
    await pause(50)
  }
}

module.exports = { badValue }
