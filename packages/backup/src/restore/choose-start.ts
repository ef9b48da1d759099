import {
  CassioError,
  RESTORE_SILENCE_MS,
  type RestoreAnswer,
  type RestoreRecord,
} from '@cassiopeia/protocol'

/**
 * A partial restore is continued for this long. After that, `--at 10m` means another point to the
 * user, and the keys before its position may be gone again.
 */
const PARTIAL_KEPT_MS = 3_600_000
/**
 * The position of a full restore is trusted for this long. By then programs may use the cluster,
 * so a later run compares everything again. A job retries within minutes: its later run is a new
 * job, as after an upgrade, which cannot ask and is refused.
 */
const FULL_KEPT_MS = 2 * 3_600_000

export interface StartFacts {
  /** The restores that the cluster knows. */
  readonly known: RestoreAnswer
  /** The hash of this run's request. */
  readonly request: string
  readonly isFull: boolean
  /** Whether the restore is only for a new cluster. */
  readonly isOnce: boolean
  readonly hasData: boolean
}

export type Start =
  /** A restore has ended in this cluster, and this one was only for a new cluster. */
  | { readonly do: 'nothing'; readonly ended: RestoreRecord }
  | { readonly do: 'continue'; readonly record: RestoreRecord }
  /** Like 'continue', but from the beginning of the record's point. */
  | { readonly do: 'repeat'; readonly record: RestoreRecord }
  | { readonly do: 'begin' }
  /** Another partial restore is running, and keeps the only record for those. */
  | { readonly do: 'begin-unrecorded' }

/**
 * Decides how a run begins. Pure.
 * @throws CassioError CASSIO_REFUSED.
 */
export function chooseStart({ known, request, isFull, isOnce, hasData }: StartFacts): Start {
  const record = isFull ? known.fullRestore : known.partialRestore
  if (isOnce && record?.isEnded === true) return { do: 'nothing', ended: record }
  if (record?.isEnded === false) {
    const silentMs = known.nowMs - record.activeAtMs
    if (isFull && record.request === request && silentMs >= FULL_KEPT_MS) {
      if (!isOnce || !hasData) return { do: 'repeat', record }
      const message = 'the restore stopped hours ago, and the cluster may be in use since'
      const advice = 'To continue it, restore without --once. To end it: cassio restore --cancel'
      throw new CassioError('CASSIO_REFUSED', message, { advice })
    }
    if (record.request === request && (isFull || silentMs < PARTIAL_KEPT_MS)) {
      return { do: 'continue', record }
    }
    if (silentMs < RESTORE_SILENCE_MS) {
      if (!isFull) return { do: 'begin-unrecorded' }
      const message = `another restore, from ${record.from}, was running a moment ago`
      const advice = 'Wait for its end, or end it with: cassio restore --cancel'
      throw new CassioError('CASSIO_REFUSED', message, { advice })
    }
  }
  if (!isOnce || !hasData) return { do: 'begin' }
  const advice = 'To replace its data by the backup, restore without --once.'
  throw new CassioError('CASSIO_REFUSED', 'the cluster has data: nothing was restored', { advice })
}
