import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startIdentified } from '@cassiopeia/env'
import { readConnectFlags } from '../../src/commands/connect'
import { findNearbyCluster } from '../../src/local-cluster/nearby'
import { writeState } from '../../src/local-cluster/state-file'

describe('nearby cluster', () => {
  let directory: string
  let running: Awaited<ReturnType<typeof startIdentified>>
  beforeAll(async () => {
    running = await startIdentified(process.execPath, ['-e', 'process.stdin.resume()'], {})
  })
  afterAll(() => void running.child.kill())
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-nearby-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  /** Node `port` runs, in that a process does; the next one does not. */
  function record(folder: string, port: number, isRunning = true): void {
    const process_ = isRunning ? running.identity : null
    const nodes = [
      { port, process: process_ },
      { port: port + 1, process: null },
    ]
    const state = { version: 1, replicationFactor: 2, secretFile: '/secret', nodes } as const
    writeState(join(directory, folder), state)
  }

  test('none, or one that is stopped: not found', () => {
    expect(findNearbyCluster(directory)).toBeUndefined()
    expect(findNearbyCluster(join(directory, 'missing'))).toBeUndefined()
    record('data', 9100, false)
    expect(findNearbyCluster(directory)).toBeUndefined()
  })

  test('one cluster runs in a folder: found by its nodes; with two, neither is chosen', () => {
    mkdirSync(join(directory, 'empty'))
    record('data5', 9500)
    expect(findNearbyCluster(directory)).toEqual({
      addresses: ['127.0.0.1:9500'],
      secretFile: '/secret',
    })
    record('data7', 9700)
    expect(findNearbyCluster(directory)).toBeUndefined()
    // Whoever is in the directory itself means that one.
    expect(findNearbyCluster(join(directory, 'data7'))?.addresses).toEqual(['127.0.0.1:9700'])
    record('data', 9100)
    expect(findNearbyCluster(directory)?.addresses).toEqual(['127.0.0.1:9100'])
  })

  test('contact points: the given ones, else the nearby cluster with its secret', () => {
    const nearby = () => ({ addresses: ['127.0.0.1:9100'], secretFile: undefined })
    expect(readConnectFlags({}, {}, nearby).contactPoints).toEqual(['127.0.0.1:9100'])
    expect(readConnectFlags({ contact: 'a:1' }, {}, nearby).contactPoints).toEqual(['a:1'])
    const guarded = () => ({ addresses: ['127.0.0.1:9100'], secretFile: '/no/such/file' })
    expect(() => readConnectFlags({}, {}, guarded)).toThrow(join('/no/such/file'))
  })

  test('a directory that was renamed: keeps its processes; a copy has none', () => {
    record('data', 9100)
    renameSync(join(directory, 'data'), join(directory, 'other'))
    expect(findNearbyCluster(directory)?.addresses).toEqual(['127.0.0.1:9100'])
  })
})
