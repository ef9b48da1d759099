import { shellWord } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMember,
  type MemberStatus,
  type MembersRequest,
} from '@cassiopeia/protocol'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { addressOf } from '../../local-cluster/ports'
import { type ClusterState, readState } from '../../local-cluster/state-file'
import { isNodeRunning, stopProcesses } from '../../local-cluster/stop-processes'
import { toCassioError } from '../../output/error'
import { ExitCode } from '../../process/exit-codes'
import { type Io, say } from '../../process/io'
import { StopRequest } from '../../process/signals'
import { withClusterSettings } from '../../settings/node-settings'
import { parseWholeNumber } from '../flags'
import { freePortsAfter, startNodes } from './add'
import { changeMembers } from './change-members'
import { whileLocked } from './directory'
import type { PlanFlags } from './plan'
import { forgetOnceLeft, portNamed, warnIfDriversLost } from './remove'
import { runningPlan } from './running-plan'
import { askMembers, withdraw } from './withdraw'

export interface ReplaceFlags extends PlanFlags {
  readonly acceptLoss?: boolean
  readonly json?: boolean
  readonly startTimeoutMs: string
}

/**
 * `cassio cluster replace`: starts a node in the datacenter and rack of another, and gives it that
 * node's partitions in one change of members. If the command fails or is interrupted before the
 * cluster has accepted the change, the new node is removed again. After that, the cluster finishes
 * the move by itself.
 */
export async function replace(name: string, given: ReplaceFlags, io: Io): Promise<number> {
  const startTimeoutMs = parseWholeNumber('--start-timeout-ms', given.startTimeoutMs, 1, 86_400_000)
  // The `rf` of a settings file applies only to a new cluster.
  const { rf: _, ...flags } = await withClusterSettings(given, io.environment)
  const stop = new StopRequest(['SIGINT', 'SIGTERM', 'SIGHUP'])
  const { signal } = stop
  /** The new node, from its start until the change has begun. */
  let spare: { readonly plan: ClusterPlan; readonly port: number } | undefined
  try {
    const { plan, oldPort, newPort, old } = await whileLocked(flags.data, async () => {
      const running = await runningPlan(flags)
      const oldPort = portNamed(name, running.plan)
      const members = await askMembers(running.plan, io, signal)
      requireMajority(members, flags.data)
      const old = holderAt(oldPort, members.map(withPhase), running.plan)
      const ports = await freePortsAfter(running.plan, 1, io)
      signal.throwIfAborted()
      spare = { plan: running.plan, port: ports[0]! }
      const place = { ports, datacenter: old.datacenter, rack: old.rack }
      const { plan } = await startNodes(running, place, io, { startTimeoutMs, signal })
      return { plan, oldPort, newPort: ports[0]!, old }
    })
    const by = addressOf(newPort)
    const isDrained = old.connected && old.state === 'alive'
    const requestFor = (members: readonly ClusterMember[]): MembersRequest => {
      // Check again, because another command may have changed the members meanwhile.
      const { id } = holderAt(oldPort, members, plan)
      // A node that lost its data and joined again is listed more than once.
      const twins = members.filter(
        (each) => each.address === old.address && each.phase === 'joined',
      )
      return {
        replace: [{ old: id, by }],
        ...(twins.length > 0 && { drain: twins.map((twin) => twin.id) }),
        // A drained node's directory is deleted, so its death meanwhile must not lose data.
        ...(flags.acceptLoss && !isDrained && { acceptLoss: true }),
      }
    }
    const staying = { ...plan, ports: plan.ports.filter((port) => port !== oldPort) }
    const epoch = await changeMembers(staying, requestFor, io, signal, () => {
      spare = undefined
      say(io, `moving the partitions of ${old.address} to ${by}`)
    })
    if (!isDrained) await stopIfHung(readState(flags.data), oldPort, io)
    await forgetOnceLeft(flags.data, [oldPort], isDrained ? [oldPort] : [])
    say(io, `${by} has replaced ${old.address}`)
    warnIfDriversLost(staying, [oldPort], io)
    if (flags.json) {
      const answer = { directory: flags.data, addresses: staying.ports.map(addressOf) }
      const change = { added: [by], removed: [old.address], epoch }
      io.output.write(`${JSON.stringify({ ...answer, ...change })}\n`)
    }
    return ExitCode.ok
  } catch (error) {
    // If the change may have begun, the new node may be needed. The error says how to find out.
    const { applied, code } = toCassioError(error)
    if (applied === 'unknown' && code !== 'CASSIO_ABORTED') throw error
    if (spare !== undefined) await withdraw(spare.plan, [spare.port], io)
    if (signal.aborted) return stop.exitCode(ExitCode.error)
    throw error
  } finally {
    stop.forget()
  }
}

type Phased = Pick<ClusterMember, 'address' | 'phase'>

function withPhase(member: MemberStatus): MemberStatus & Phased {
  const { role = 'normal' } = member
  return role === 'normal' ? member : { ...member, phase: role }
}

/** Without most of the voters no node can join, and the start would only time out. */
function requireMajority(members: readonly MemberStatus[], directory: string): void {
  const voters = members.filter(({ isVoter }) => isVoter)
  const absent = voters.filter(({ connected }) => !connected).map(({ address }) => address)
  if (absent.length === 0 || 2 * absent.length < voters.length) return
  const message = `members cannot change while ${absent.length} of ${voters.length} voters are down: ${absent.join(', ')}`
  const advice =
    `start them with: cassio cluster start --detach --data ${shellWord(directory)}; ` +
    'if their data is lost, see --recover in: cassio node --help-all'
  throw new CassioError('CASSIO_UNAVAILABLE', message, { advice })
}

/** Returns the member on `port` that has a share of the data. @throws CassioError CASSIO_REFUSED */
function holderAt<Member extends Phased>(
  port: number,
  members: readonly Member[],
  { directory, ports }: ClusterPlan,
): Member {
  const address = addressOf(port)
  const found = members.filter((member) => member.address === address)
  const holder = found.find(({ phase }) => phase === undefined)
  if (holder !== undefined) return holder
  const contact = ports.map(addressOf).join(',')
  const reason = found.some(({ phase }) => phase === 'joined')
    ? `has no data to hand over: remove it with: cassio cluster remove ${address} --data ${shellWord(directory)}`
    : `is leaving already: follow the move with: cassio members --wait --contact ${contact}`
  throw new CassioError('CASSIO_REFUSED', `${address} ${reason}`)
}

/** Ends the process of a replaced node that does not answer, and so cannot end by itself. */
async function stopIfHung(state: ClusterState | undefined, port: number, io: Io): Promise<void> {
  const node = state?.nodes.find((each) => each.port === port)
  if (node === undefined || !isNodeRunning(node)) return
  await stopProcesses([node.process!], () => {
    say(io, `killing ${addressOf(port)}, which does not stop`)
  })
}
