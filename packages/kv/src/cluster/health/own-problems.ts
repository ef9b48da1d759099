import { type CertificateInfo, formatTime } from '@cassiopeia/env'
import { formatDuration, type Problem } from '@cassiopeia/protocol'
import type { StoreStats } from '@cassiopeia/storage'
import { CLOCK_ADVICE } from '../../base/clock/clock-check'
import type { NodeTls } from '../../base/transport/node-tls'

/** A `Problem` whose duration is optional. The default is the time since it was first noticed. */
export type Finding = Omit<Problem, 'sinceMs'> & Partial<Pick<Problem, 'sinceMs'>>

export interface OwnState {
  readonly address: string
  readonly store: Pick<StoreStats, 'diskFull' | 'slowestSyncMs' | 'damages' | 'compactionFailure'>
  /** Describes what is wrong with the node's clock; undefined if nothing is. */
  readonly clock: string | undefined
  /** Whether the processor has been slow of late. A long sync then says nothing of the disk. */
  readonly wasStarved?: boolean
}

/**
 * The node reports a slow disk when a sync lasts at least this long. Healthy disks take some
 * milliseconds, rarely a few hundred.
 */
const SLOW_SYNC_MS = 1_000

/** Failures of compaction are reported once they have reached both this number and this time. */
const COMPACTION_ATTEMPTS = 3
const COMPACTION_FAILING_MS = 30_000
/** An error's message is cut here. Other nodes drop a problem with a long text. */
const REASON_LENGTH_MAX = 500

export const SLOW_DISK_ADVICE =
  'See what else uses this disk, with iostat -x 1 or iotop; replace it if it fails.'

/** Finds the problems of this node itself. Other nodes receive them with its heartbeats. Pure. */
export function findOwnProblems(state: OwnState): readonly Finding[] {
  const { address: node, store, clock, wasStarved } = state
  const findings: Finding[] = []
  if (clock !== undefined) {
    findings.push({
      kind: 'clock',
      node,
      message: clock,
      advice: CLOCK_ADVICE,
    })
  }
  if (store.diskFull) {
    findings.push({
      kind: 'disk-full',
      node,
      message: 'the disk is full: new values are refused, reads and deletes still work',
      advice: 'Free space on the disk of its data directory, delete keys, or add a node.',
    })
  }
  if (store.slowestSyncMs >= SLOW_SYNC_MS && !wasStarved) {
    findings.push({
      kind: 'disk-slow',
      node,
      message: `the disk took ${formatDuration(store.slowestSyncMs)} for one write, so writes wait or time out`,
      advice: SLOW_DISK_ADVICE,
    })
  }
  const damaged = store.damages.length
  if (damaged > 0) {
    const what = damaged === 1 ? '1 block of its files is' : `${damaged} blocks of its files are`
    findings.push({
      kind: 'data-damaged',
      node,
      message: `${what} damaged, so some keys can be read only from other replicas, if any`,
      advice: 'Check the disk, with smartctl -a and dmesg. If this comes back, replace the node.',
    })
  }
  const { attempts = 0, sinceMs = 0, reason = '' } = store.compactionFailure ?? {}
  if (attempts >= COMPACTION_ATTEMPTS && sinceMs >= COMPACTION_FAILING_MS) {
    findings.push({
      kind: 'compaction-failing',
      node,
      sinceMs,
      message:
        `compaction has failed ${attempts} times, so SSTables pile up and requests get slower: ` +
        reason.slice(0, REASON_LENGTH_MAX),
      advice:
        'Remove the cause of that error: check space, permissions and dmesg. The node keeps ' +
        `trying. If the disk fails, start an empty node and type: cassio members --replace ${node}=NEW`,
    })
  }
  return findings
}

/**
 * The warning begins 14 days before a certificate expires, but not before the last sixth of its
 * lifetime. Tools such as cert-manager renew a certificate earlier, when a third is left.
 */
const WARNING_MS = 14 * 24 * 3_600_000
const WARNING_SHARE = 1 / 6

const RENEW = 'Replace the files of --tls-cert and --tls-key. The node reads them every minute.'
const RENEW_CA =
  'Renew or replace that CA in the files of --tls-cert and --tls-ca, or remove it if it is unused.'

/**
 * Finds what is wrong with a node's TLS. Pure.
 * @param tls Undefined if the node has none.
 * @param isRequired Whether the cluster map requires TLS.
 */
export function findTlsProblems(
  node: string,
  tls: Pick<NodeTls, 'chain' | 'authorities' | 'failure' | 'hasFiles'> | undefined,
  isRequired: boolean,
  wallMs: number,
): readonly Finding[] {
  if (tls === undefined) {
    const message = 'the cluster requires TLS, but this node has none, so the others refuse it'
    const advice = 'Restart it without --tls off.'
    return isRequired ? [{ kind: 'tls-off', node, message, advice }] : []
  }
  const dates = describeDates(tls.hasFiles ? tls.chain : [], tls.authorities, wallMs)
  if (tls.failure !== undefined) {
    const failed = `its TLS files cannot be loaded, so it uses the earlier ones: ${tls.failure}`
    const advice =
      'Correct the files. The node reads them every minute, and uses them at a restart.'
    const message = dates === undefined ? failed : `${failed}; ${dates.message}`
    return [{ kind: 'certificate', node, message, advice }]
  }
  return dates === undefined ? [] : [{ kind: 'certificate', node, ...dates }]
}

/** Describes the certificates that expire soon or are not valid: the node's own, and its CAs'. */
function describeDates(
  chain: readonly CertificateInfo[],
  authorities: readonly CertificateInfo[],
  wallMs: number,
): Pick<Finding, 'message' | 'advice'> | undefined {
  const firstDue = (links: readonly CertificateInfo[]) =>
    links.filter((link) => isDue(link, wallMs)).sort((a, b) => a.validToMs - b.validToMs)[0]
  const own = firstDue(chain)
  const ca = firstDue(authorities.filter(({ subject }) => subject !== own?.subject))
  const ownName =
    own === chain[0] ? 'its certificate' : `the CA "${own?.subject}" of its certificate`
  const messages = [
    own && describeDate(ownName, own, wallMs, 'clients that check it refuse the node'),
    ca && describeDate(`the CA "${ca.subject}" in --tls-ca`, ca, wallMs, 'it vouches for nothing'),
  ].filter(Boolean)
  if (messages.length === 0) return undefined
  return { message: messages.join('; '), advice: own && own === chain[0] ? RENEW : RENEW_CA }
}

function isDue({ validFromMs, validToMs }: CertificateInfo, wallMs: number): boolean {
  const warningMs = Math.min(WARNING_MS, (validToMs - validFromMs) * WARNING_SHARE)
  return wallMs < validFromMs || validToMs - wallMs < warningMs
}

function describeDate(name: string, link: CertificateInfo, wallMs: number, effect: string): string {
  const [from, to] = [link.validFromMs, link.validToMs].map(formatTime)
  if (wallMs < link.validFromMs) return `${name} is not valid before ${from}: ${effect}`
  return wallMs > link.validToMs
    ? `${name} expired at ${to}: ${effect}`
    : `${name} expires at ${to}`
}
