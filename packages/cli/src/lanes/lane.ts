/** The lane's side of the channel to its supervisor. */
import { once } from 'node:events'
import { formatAddress, type Logger, loadPassedSockets, type Network } from '@cassiopeia/env'
import type { FromLane, LaneStart, ToLane } from './lane-messages'

const send = (message: FromLane) => process.send!(message, () => {})

/** Waits for the lane's settings. From now on, this process ends when the supervisor does. */
export async function meetSupervisor(): Promise<LaneStart> {
  // A killed supervisor means a killed node. An orderly stop would keep the next start waiting.
  const die = () => process.kill(process.pid, 'SIGKILL')
  process.on('disconnect', die)
  if (!process.connected) die()
  const [start] = (await once(process, 'message')) as [LaneStart]
  setInterval(() => send({ type: 'heartbeat' }), start.heartbeatMs).unref()
  return start
}

/** Returns the lane's network, which also gets the connections to the machine's port. */
export function laneNetwork(logger: Logger): Network {
  const { ReceivingNetwork } = loadPassedSockets()
  const network = new ReceivingNetwork(logger)
  network.onListen = (address) => {
    send({ type: 'bound', address: formatAddress(address) })
    // A lane that listens again after a cancelled drain may have left an offer unanswered.
    send({ type: 'ready' })
  }
  process.on('message', ({ type }: ToLane, handle) => {
    if (type === 'socket' && handle) network.receive(handle, () => send({ type: 'closed' }))
    if (network.isListening) send({ type: 'ready' })
  })
  return network
}

/** Resolves at SIGTERM. A signal to the whole group arrives twice, so a second one does nothing. */
export function laneStopRequested(): Promise<void> {
  process.on('SIGINT', () => {})
  return new Promise((resolve) => process.on('SIGTERM', () => resolve()))
}
