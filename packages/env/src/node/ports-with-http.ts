import { promises } from 'node:fs'
import { homedir } from 'node:os'
import type { Logger } from '../ports/logger'
import type { Ports } from '../ports/ports'
import { nodeAwsChain } from './aws-chain'
import { nodeHttpClient } from './network/node-http-client'
import { nodePorts } from './node-ports'
import { NodeProfiler } from './v8/node-profiler'

/** `nodePorts`, plus ports that the SDK leaves out: HTTP, AWS credentials, the profiler. */
export function nodePortsWithHttp(options: { logger?: Logger } = {}): Ports {
  const http = nodeHttpClient()
  return {
    ...nodePorts(options),
    http,
    awsCredentials: nodeAwsChain(http),
    userFiles: { home: homedir, read: (path) => promises.readFile(path) },
    profiler: new NodeProfiler(),
    variables: process.env,
  }
}

/** Loads the network code that only lanes and their supervisor need. */
export function loadPassedSockets(): typeof import('./network/passed-sockets') {
  return require('./network/passed-sockets')
}
