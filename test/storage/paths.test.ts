import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, unlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InlineWorkers, nodePorts } from '@cassiopeia/env'
import { startNode } from '@cassiopeia/server'
import { openStore } from '@cassiopeia/storage'
import { freePorts, LOCAL_HOST } from '../integration/world'

const real = nodePorts()
const ports = { ...real, workers: new InlineWorkers(real) }
let root: string
let first: string
let second: string
let link: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'cassio-paths-'))
  first = join(root, 'releases', 'first')
  second = join(root, 'releases', 'second')
  link = join(root, 'link')
  for (const directory of [first, second]) mkdirSync(directory, { recursive: true })
  symlinkSync(first, link, 'junction')
})

afterEach(() => rmSync(root, { recursive: true }))

function pointLinkAtSecond(): void {
  unlinkSync(link)
  symlinkSync(second, link, 'junction')
}

test('a store stays in its directory when its path begins to lead elsewhere', async () => {
  const store = await openStore({ directory: link }, ports)
  try {
    pointLinkAtSecond()
    await store.set('key', 'value')
    await store.flush()
  } finally {
    await store.close()
  }
  expect(readdirSync(second)).toEqual([])
  expect(readdirSync(join(first, 'tables'))).toHaveLength(1)
})

test('a new node stays in its directory when its path begins to lead elsewhere', async () => {
  const port = await freePorts(1)
  const listen = `${LOCAL_HOST}:${port}`
  const node = await startNode({ listen, found: true, dataDirectory: `${link}/data`, ports })
  try {
    pointLinkAtSecond()
    await node.formed
  } finally {
    await node.close()
  }
  expect(readdirSync(second)).toEqual([])
  expect(readdirSync(join(first, 'data'))).toContain('cluster-map')
  expect(readdirSync(join(first, 'data'))).not.toContain('LOCK')
})

test('a path with two dots after a link leads where it does for other programs', async () => {
  const store = await openStore({ directory: `${link}/../data` }, ports)
  try {
    await store.snapshot(`${link}/../copy`)
  } finally {
    await store.close()
  }
  for (const name of ['data', 'copy']) {
    expect(readdirSync(`${link}/../${name}`)).toContain('MANIFEST')
  }
})
