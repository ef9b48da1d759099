import { scrypt } from 'node:crypto'
import { type Logger, silentLogger } from '../logger'
import type { Ports } from '../ports'
import { ProgramScope } from '../program-scope'
import { NodeClock } from './node-clock'
import { NodeDisk } from './node-disk'
import { NodeRandom } from './node-random'
import { NodeTimers } from './node-timers'
import { NodeUsage } from './node-usage'
import { TcpNetwork } from './tcp-network'
import { hashInPool } from './thread-pool'
import { ThreadWorkers } from './thread-workers'

/**
 * The ports of the real world: this machine's clock, timers, random numbers, files, TCP and
 * threads. Nothing is logged without a logger.
 */
export function nodePorts(options: { logger?: Logger } = {}): Ports {
  ProgramScope.hasRealPorts = true
  const logger = options.logger ?? silentLogger
  const workerPorts = {
    clock: new NodeClock(),
    timers: new NodeTimers(),
    disk: new NodeDisk(logger),
  }
  return {
    ...workerPorts,
    random: new NodeRandom(),
    network: new TcpNetwork(logger),
    workers: new ThreadWorkers(workerPorts),
    logger,
    scrypt: (password, salt, bytes, cost) =>
      hashInPool(
        () =>
          new Promise((resolve, reject) => {
            scrypt(password, salt, bytes, cost, (error, hash) =>
              error ? reject(error) : resolve(hash),
            )
          }),
      ),
    usage: new NodeUsage(),
  }
}
