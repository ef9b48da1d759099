import {
  type Logger,
  type Network,
  type Ports,
  type Random,
  RepeatedLines,
  type Timers,
} from '@cassiopeia/env'
import { SharedTimer } from '../common/shared-timer'
import type { Tracing } from '../telemetry/tracing'
import type { Flusher } from './flusher'
import type { LoopTime } from './loop-time'
import type { NodeTls } from './node-tls'
import { OutputBudget } from './output-budget'
import { TimeSlices } from './time-slices'
import type { TurnClock } from './turn-clock'

/** The ports that the transport needs, and the objects that all links of a node share. */
export interface TransportPorts {
  readonly network: Network
  readonly timers: Timers
  readonly regular: SharedTimer
  readonly random: Random
  readonly logger: Logger
  /** For log lines that unknown callers and slow clients can cause by the thousand. */
  readonly repeatedLines: RepeatedLines
  readonly time: LoopTime
  readonly tuning?: Ports['tuning']
  readonly skips?: Ports['skips']
  readonly flusher: Flusher
  readonly outputBudget: OutputBudget
  readonly turnClock: TurnClock
  /** Spreads the decoding of clients' large calls over turns of the event loop. */
  readonly callSlices: TimeSlices
  /** Undefined if the node has no TLS. */
  readonly tls?: NodeTls | undefined
  /** Undefined if the node exports no traces. */
  readonly tracing?: Tracing | undefined
}

/** @param answerBytesMax The most bytes of answers that may wait for slow clients. */
export function transportPorts(
  { network, timers, random, logger, tuning, skips }: Ports,
  { time, turnClock, flusher }: Pick<TransportPorts, 'time' | 'turnClock' | 'flusher'>,
  answerBytesMax: number,
  tls?: NodeTls,
  tracing?: Tracing,
): TransportPorts {
  return {
    network,
    timers,
    regular: new SharedTimer(timers, () => time.refresh()),
    random,
    logger,
    repeatedLines: new RepeatedLines(logger, timers),
    time,
    tuning,
    skips,
    flusher,
    outputBudget: new OutputBudget(answerBytesMax, timers),
    turnClock,
    callSlices: new TimeSlices(timers, time, turnClock, { tuning }),
    tls,
    tracing,
  }
}
