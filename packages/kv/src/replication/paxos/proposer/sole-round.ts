import { type CassioError, invariant, keyHash, NEVER } from '@cassiopeia/protocol'
import type { Headers } from '../../large-collections/headers'
import type { PlacedCell } from '../../replica/local-replica'
import { type Advance, type AdvanceInput, advance, type Task } from '../operations/advance'
import { forgottenBy, type RoundPorts, type RoundResult, type RoundWork, refusedBy } from './round'
import { mayFollow, type OwnCell, type SoleReplica } from './sole-replica'

export interface SoleRoundPorts extends Pick<RoundPorts, 'wallMs'> {
  /** Called again at each step, because the partition's replicas may have changed meanwhile. */
  soleReplica(partition: number): SoleReplica | undefined
  readonly headers?: Pick<Headers, 'withCells'> | undefined
}

const BUSY = { code: 'CASSIO_OVERLOADED', message: 'the store has too much to do' } as const

/**
 * Replaces a Paxos round if this node is the key's only replica. It reads the cell, runs the
 * operations and writes the result in one turn of the event loop, and asks no other node.
 * @returns undefined if the key needs a real round, with promises.
 * @throws CassioError as `SoleReplica.load`.
 */
export async function runSoleRound(
  key: Buffer,
  partition: number,
  ballot: Buffer,
  work: RoundWork,
  ports: SoleRoundPorts,
): Promise<RoundResult | undefined> {
  const { shouldContinue, history, elements } = work
  const hash = keyHash(key, 0, key.length)
  let tasks: readonly Task[] | undefined
  for (;;) {
    let found = ports.soleReplica(partition)?.find(key, partition, hash)
    if (found === undefined && tasks === undefined) {
      if ((await ports.soleReplica(partition)?.load(key, partition)) !== true) return undefined
      found = ports.soleReplica(partition)?.find(key, partition, hash)
    }
    const sole = ports.soleReplica(partition)
    if (found === undefined || sole === undefined || !mayFollow(ballot, found)) {
      return tasks && refusedBy(BUSY, () => true)
    }
    const newest = found.cell
    tasks ??= work.tasks().map(unrecorded)
    const input = { key, ballot, tasks, wallMs: ports.wallMs(), shouldContinue, history, elements }
    const { done, cells } = advanceAlone(sole, partition, hash, found, input, ports.headers)
    const { outcomes, hasEffect } = done
    if (elements?.isConfirmed === false) {
      // The operations have guessed elements of a large collection, which are now read from disk.
      // The key may change meanwhile, so the operations run again even if the guess was right.
      try {
        if (await work.confirm!()) work.rewind!()
      } catch (error) {
        return refusedBy(error as CassioError, () => true)
      }
      continue
    }
    const result = { state: 'decided', last: undefined, outcomes, lock: undefined } as const
    if (!hasEffect) return { ...result, history, decided: { cell: newest } }
    const written = sole.write(cells)
    if (written === undefined) return refusedBy(BUSY, () => true)
    try {
      await written
      return { ...result, history: done.history, decided: done }
    } catch (error) {
      return refusedBy(error as CassioError, () => (error as CassioError).applied === 'none')
    }
  }
}

/**
 * Runs operations on the cell that the key's only replica has found.
 * @returns the outcomes, and the cells to store together if the operations have an effect.
 */
export function advanceAlone(
  sole: SoleReplica,
  partition: number,
  hash: number,
  { cell: newest }: OwnCell,
  input: Omit<AdvanceInput, 'newest' | 'forgotten' | 'held' | 'toStored'>,
  headers: SoleRoundPorts['headers'],
): { readonly done: Advance; readonly cells: readonly PlacedCell[] } {
  const { key, ballot, tasks, wallMs, shouldContinue, history, elements } = input
  const forgottenMs = newest === undefined ? sole.forgottenMs(partition, hash) : 0
  let others: readonly PlacedCell[] = []
  const done = advance({
    key,
    newest,
    forgotten: forgottenMs === 0 ? NEVER : forgottenBy(forgottenMs),
    ballot,
    tasks,
    wallMs,
    shouldContinue,
    history,
    elements,
    toStored: (value) => {
      const together = elements?.isConfirmed && headers?.withCells(key, value, elements)
      if (!together) return value
      others = together.cells
      return together.value
    },
  })
  const { cell } = done
  invariant(cell !== undefined, 'a key without a lock keeps no operation waiting')
  return { done, cells: [{ cell, partition, hash }, ...others] }
}

/**
 * Keeps an operation out of the key's record of recent operations, unless a client may retry it.
 * This node learns from its own store whether the write was done, and needs no record for that.
 */
function unrecorded(task: Task): Task {
  const isAskedFor = task.isNamed || task.isRepeat
  return isAskedFor ? task : { ...task, mayRepeat: true }
}
