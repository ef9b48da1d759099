import { scrypt } from 'node:crypto'
import { type Logger, silentLogger } from '../ports/logger'
import type { Ports } from '../ports/ports'
import { ProgramScope } from '../program-scope'
import { NodeDisk } from './disk/node-disk'
import { TcpNetwork } from './network/tcp-network'
import { NodeClock } from './node-clock'
import { NodeRandom } from './node-random'
import { NodeTimers } from './node-timers'
import { NodeUsage } from './process/node-usage'
import { hashInPool } from './threads/thread-pool'
import { ThreadWorkers } from './threads/thread-workers'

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
