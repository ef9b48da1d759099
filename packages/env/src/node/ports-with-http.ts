import { promises } from 'node:fs'
import { homedir } from 'node:os'
import type { Logger } from '../logger'
import type { Ports } from '../ports'
import { nodeAwsChain } from './aws-chain'
import { nodeHttpClient } from './node-http-client'
import { nodePorts } from './node-ports'
import { NodeProfiler } from './node-profiler'

/** `nodePorts`, and those for buckets, collectors and profiles, which the SDK does not contain. */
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
