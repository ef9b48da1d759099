import { spawn, spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { type Recorded, spansIn, TestTracer } from '../../packages/kv/test/services/traces/support'
import { releasedClient } from '../formats/mixed-cluster'
import { unpackReleased } from '../formats/released'
import { Child, Cluster, startCassio } from '../integration/processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { deepTest } from '../tiers'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

// otel-tui is OpenTelemetry's collector with a terminal as its backend. `script` gives it one.
const hasCollector = ['otel-tui', 'script'].every((name) => !spawnSync(name, ['--version']).error)
if (!hasCollector) process.stderr.write('left out, since otel-tui is not installed: ')

const [ROWS, COLUMNS] = [100, 240]
const FLAGS = ['--partition-bits', '10']

/** Returns the lines that a terminal shows after this output, which sets the cursor and colours. */
function screenOf(output: string): string[] {
  const rows = Array.from({ length: ROWS }, () => Array<string>(COLUMNS).fill(' '))
  let [row, column] = [0, 0]
  const parts = /␛\[(\d+);(\d+)H|␛\[[\d;?>=]*[ $]?[a-zA-Z]|␛[()].|␛.|(.)/gsu
  for (const [, toRow, toColumn, character] of output.replaceAll('\x1b', '␛').matchAll(parts)) {
    if (toRow !== undefined) [row, column] = [Number(toRow) - 1, Number(toColumn) - 1]
    else if (character !== undefined) rows[row]![column++] = character
  }
  return rows.map((each) => each.join(''))
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, LOCAL_HOST).on('error', () => resolve(false))
    socket.on('connect', () => resolve(socket.destroy().destroyed))
  })
}

async function startCollector() {
  const port = await freePorts(2)
  const flags = `--host ${LOCAL_HOST} --http ${port} --grpc ${port + 1} --disable-internal-metrics`
  const command = `stty rows ${ROWS} cols ${COLUMNS}; echo pid $$.; exec otel-tui ${flags}`
  const env = { PATH: process.env.PATH, TERM: 'xterm', LANG: 'C.UTF-8' }
  const child = new Child(spawn('script', ['-qefc', command, '/dev/null'], { env }))
  cleanup.add(() => child.kill())
  // The collector would outlive its terminal.
  const pid = await until('its process id', () => /pid (\d+)\./.exec(child.stdout)?.[1])
  cleanup.add(() => child.exit ?? process.kill(Number(pid), 'SIGKILL'))
  await until('the collector listens', () => accepts(port))
  return {
    endpoint: `http://${LOCAL_HOST}:${port}`,
    screen: () => screenOf(child.stdout),
    type: (keys: string) => child.process.stdin!.write(keys),
  }
}

describe('conformance: traces', () => {
  ;(hasCollector ? test : test.skip)(
    "OpenTelemetry's SDK and collector: show one tree",
    async () => {
      const collector = await startCollector()
      const cluster = await Cluster.plan(cleanup, { flags: FLAGS })
      const variables = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.endpoint }
      for (const [i, node] of cluster.nodes.entries()) {
        node.variables = { ...variables, OTEL_SERVICE_NAME: `db-${i}` }
      }
      await cluster.startAll()
      const client = await cluster.client()
      for (const address of cluster.addresses) {
        await until('the level', async () => (await client.status(address)).featureLevel! >= 4)
      }
      await client.disconnect()
      const program = join(__dirname, 'traced-program.js')
      const environment = { ...variables, CONTACT: cluster.addresses[0]! }
      const ran = await startCassio([], cleanup, { program, environment }).exited
      expect(ran).toMatchObject({ code: 0, stderr: '' })
      // A node that stops sends its last spans.
      await Promise.all(cluster.nodes.map((node) => node.stop()))
      for (const node of cluster.nodes) expect(node.allLogs).not.toContain('cannot be exported')

      const shows = (text: string) => collector.screen().some((line) => line.includes(text))
      await until('all services', () => ['checkout', 'db-0', 'db-1', 'db-2'].every(shows))
      collector.type('\r')
      await until('the tree', () => shows('Toggle folding'))
      // The tree has a column for each level, and a duration after each name.
      const tree = collector.screen().flatMap((line) => {
        const [, indent, name] = /^││([ └▼]*)([a-z][a-z -]*?) ?(?:\d|\.\.\.|…|│)/.exec(line) ?? []
        return name === undefined ? [] : `${indent!.length} ${name.trim()}`
      })
      const depth = Number.parseInt(tree[0]!, 10)
      const at = (level: number, name: string) => `${depth + level} ${name}`
      const write = tree.slice(0, tree.indexOf(at(1, 'update')))
      expect(write.sort()).toEqual([
        ...[at(0, 'checkout'), at(1, 'set'), at(2, 'put'), at(3, 'commit')],
        ...[at(3, 'replica write'), at(4, 'replica write'), at(5, 'commit')].flatMap((s) => [s, s]),
      ])
      expect(tree.join()).toMatch(/\d round,.*\d serial-prepare,.*\d serial-accept/)
    },
  )

  deepTest(
    'a released node, one with a collector and one without: all serve both SDKs',
    async () => {
      const spans: Recorded[] = []
      const server = createServer(async (request, response) => {
        spans.push(...spansIn(await buffer(request)))
        response.end('{}')
      })
      await new Promise<void>((resolve) => server.listen(0, LOCAL_HOST, resolve))
      cleanup.add(() => server.close().closeAllConnections())
      const released = await unpackReleased(await cleanup.directory())
      const cluster = await Cluster.plan(cleanup, { flags: FLAGS })
      const [earlier, traced, plain] = cluster.nodes
      const coverages = [await cleanup.directory(), await cleanup.directory()] as const
      earlier!.program = released.program
      traced!.variables = {
        OTEL_EXPORTER_OTLP_ENDPOINT: `http://${LOCAL_HOST}:${(server.address() as AddressInfo).port}`,
        NODE_V8_COVERAGE: coverages[0],
      }
      plain!.variables = { NODE_V8_COVERAGE: coverages[1] }
      await cluster.startAll()

      const tracer = new TestTracer()
      const client = await cluster.client({ tracer })
      const lost: unknown[] = []
      client.on('nodeLost', (event) => lost.push(event))
      const old = await releasedClient({ cluster, released }, cleanup)
      for (const address of cluster.addresses) await client.status(address)
      for (let i = 0; i < 12; i += 1) {
        await client.set(`key:${i}`, i)
        await old.increment(`key:${i}`)
        expect(await client.increment(`key:${i}`)).toBe(i + 2)
      }
      expect(lost).toEqual([])
      await Promise.all([client.disconnect(), old.disconnect()])
      await Promise.all([traced!.stop(), plain!.stop()])
      const traces = new Set(tracer.ended.map(({ traceId }) => traceId))
      expect(spans.map(({ name }) => name)).toContain('status')
      expect(spans.filter(({ traceId }) => !traces.has(traceId))).toEqual([])

      // The bundle runs a module's code in a function that has the name of its file.
      const modules = coverages.map((directory) => {
        const text = readdirSync(directory)
          .map((name) => readFileSync(join(directory, name)))
          .join()
        return text.match(/[\w-]*trac[\w/-]*\.ts(?=","ranges":\[\{[^}]*"count":[1-9])/g) ?? []
      })
      expect(modules[0]).toContain('traces/node-tracing.ts')
      expect(
        modules[1]!.filter((name) => name !== 'trace-context.ts' && name !== 'trace-options.ts'),
      ).toEqual([])
    },
  )
})
