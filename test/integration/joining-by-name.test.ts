import type { lookup } from 'node:dns'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { nodePorts, TcpNetwork } from '@cassiopeia/env'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import { freePorts } from './world'

// Linux has all of 127/8.
const testOnLinux = process.platform === 'linux' ? test : test.skip

/** A headless Service, as glibc may sort it for the pod 127.0.0.2: its own address comes first. */
const ownFirst = ((_host: string, _options: object, done: (error: null, all: object[]) => void) => {
  const all = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }))
  process.nextTick(done, null, all)
}) as unknown as typeof lookup

testOnLinux(
  'join: a name that resolves to the node itself first: it founds no second cluster',
  async () => {
    const port = await freePorts(1)
    const folder = mkdtempSync(join(tmpdir(), 'cassio-join-'))
    const nodes: Node[] = []
    const start = async (host: string, options: Partial<NodeOptions>) => {
      const listen = `${host}:${port}`
      const own = { listen, members: [listen], dataDirectory: join(folder, host) }
      const node = await startNode({ ...own, partitionBits: 10, sync: 'none', ...options })
      nodes.push(node)
      return node
    }
    try {
      const network = new TcpNetwork()
      const named = new TcpNetwork(undefined, ownFirst)
      network.dial = (...args) => named.dial(...args)
      const ports = { ...nodePorts(), network }
      // Its first attempt finds no node, so all later ones come while it listens itself.
      const empty = await start('127.0.0.2', { join: [`pods.invalid:${port}`], ports })
      const member = await start('127.0.0.1', { foundImmediately: true })
      expect((await empty.formed).clusterId).toBe((await member.formed).clusterId)
    } finally {
      await Promise.all(nodes.map((node) => node.close()))
      rmSync(folder, { recursive: true })
    }
  },
)
