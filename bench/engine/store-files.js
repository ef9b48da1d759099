/**
 * The costs of a store that depend on the number of its files and not on their size. A simulated
 * disk gets as many tables and value files as a store of 20 GB or 2 TB has, but tiny ones. The
 * value files are empty, and their entries are written directly into the manifest.
 *
 *   npm run bench -- store-files [--repository DIR] [--small] [--json]
 *     [--out bench/results/store-files]
 *
 * Times are processor time, which includes the simulation's own. A flush writes one key, edits the
 * manifest and looks for the next merge.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { describeMachine } = require('../common/machine')
const { number, table } = require('../common/markdown')
const { keyOf } = require('../common/orders')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  small: { type: 'boolean', default: false },
})
const load = (name) => require(resolve(flags.repository, 'packages', name))
const { Simulation } = load('env')
const { openStore, readRecord, STORE_OPTIONS, writeRecord } = load('storage')
const { decodeManifest, encodeManifest } = load('storage/dist/manifest/format')
const { segmentFile, valueFilePath } = load('storage/dist/values/value-file-id')

/** Each table refers to every `stride`th value file. */
const SHAPES = flags.small
  ? [{ name: 'small', tables: 8, files: 20, stride: 2 }]
  : [
      { name: '20 GB', tables: 130, files: 0 },
      { name: '2 TB', tables: 2_800, files: 0 },
      { name: '2 TB of large values, gathered', tables: 40, files: 2_000, stride: 4 },
      { name: 'the same in segments', tables: 40, files: 32_000, stride: 1 },
    ]
const FILE_BYTES = 64 * 2 ** 20
/** One such value fills a table. */
const VALUE = Buffer.alloc(4_096)
const OPTIONS = {
  directory: '/data',
  tableBytes: VALUE.length,
  valueFileBytesMin: 0,
  ...('compressBottomRun' in STORE_OPTIONS && { compressBottomRun: false }),
}
const MANIFEST = '/data/MANIFEST'
const DIRECTORIES = { log: '/data/commit-log', tables: '/data/tables' }
/** Fewer flushes than a tier has, so that no merge begins. */
const FLUSHES = 3

async function writeTables(ports, count) {
  const store = await openStore(OPTIONS, ports)
  await Promise.all(Array.from({ length: count }, (_, i) => store.set(keyOf(i), VALUE)))
  await store.compact()
  await store.close()
}

async function addValueFiles({ disk }, { files, stride }) {
  const state = decodeManifest(await readRecord(disk, MANIFEST))
  for (const name of await disk.list(DIRECTORIES.log))
    await disk.unlink(`${DIRECTORIES.log}/${name}`)
  const valueFiles = Array.from({ length: files }, (_, i) => ({
    file: segmentFile(1 + i),
    bytes: FILE_BYTES,
  }))
  for (const { file } of valueFiles) {
    await (await disk.open(valueFilePath(DIRECTORIES, file), 'create')).close()
  }
  const bytes = Math.floor((FILE_BYTES * stride) / state.tables.length)
  const tables = state.tables.map((entry, i) => {
    const used = valueFiles.filter((_file, n) => n % stride === i % stride)
    return { ...entry, info: { ...entry.info, values: used.map(({ file }) => ({ file, bytes })) } }
  })
  await writeRecord(
    disk,
    MANIFEST,
    encodeManifest({ ...state, tables, valueFiles, logFirst: 1 + files }),
  )
}

/** @returns the milliseconds of processor time that one of `times` calls takes. */
async function cpuMs(times, call) {
  const before = process.cpuUsage()
  for (let i = 0; i < times; i += 1) await call(i)
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000 / times
}

/** Counts the files that are opened for reading and not closed. */
function countOpenFiles(disk) {
  const open = new Set()
  const note = (file) => {
    const close = file.close.bind(file)
    open.add(file)
    file.close = () => {
      open.delete(file)
      return close()
    }
    return file
  }
  const [openLater, openNow] = [disk.open.bind(disk), disk.openSync.bind(disk)]
  disk.open = (path, mode) =>
    mode === 'read' ? openLater(path, mode).then(note) : openLater(path, mode)
  disk.openSync = (path) => note(openNow(path))
  return open
}

async function measure(ports, shape) {
  await writeTables(ports, shape.tables)
  if (shape.files > 0) await addValueFiles(ports, shape)
  const open = countOpenFiles(ports.disk)
  let store
  const startMs = await cpuMs(1, async () => {
    store = await openStore(OPTIONS, ports)
  })
  const { tables, valueFiles } = store.stats()
  const flushMs = await cpuMs(FLUSHES, (i) => store.set(`new/${i}`, 'v').then(() => store.flush()))
  const statsMs = await cpuMs(100, () => store.stats())
  for (let i = 0; i < shape.tables; i += 1) {
    if (!VALUE.equals(await store.get(keyOf(i)))) throw new Error(`${keyOf(i)} is wrong`)
  }
  const figures = {
    tables,
    'value files': valueFiles,
    'open files': open.size,
    'manifest, KB': (await readRecord(ports.disk, MANIFEST)).length / 1_000,
    'start, ms': startMs,
    'flush, ms': flushMs,
    'stats(), ms': statsMs,
  }
  await store.close()
  return figures
}

function render({ machine, results }) {
  const head = machineLine(machine)
  const rows = results.map(({ name, figures }) => [name, ...Object.values(figures).map(number)])
  return `${head}\n\n${table(['as many files as', ...Object.keys(results[0].figures)], rows)}\n`
}

async function main() {
  const report = { machine: describeMachine(tmpdir()), results: [] }
  for (const shape of SHAPES) {
    const sim = new Simulation({ seed: 1 })
    const { ports } = sim.process('store')
    report.results.push({ name: shape.name, figures: await sim.run(() => measure(ports, shape)) })
  }
  printReport(flags, render(report), report)
}

main().catch(fail)
