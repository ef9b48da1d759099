/**
 * Decides on changes of the schema while this node leads the voters:
 *
 * 1. `decideEdit` checks the edit against the leader's map, one edit at a time.
 * 2. If the edit needs witnesses (`drop-witnesses.ts`), the members are asked, and step 1 repeats.
 * 3. A change is proposed through Raft. Any other answer needs a map that the voters confirm.
 *    Otherwise a deposed leader could answer that a dropped table exists.
 */
import {
  areVotersSilent,
  type ClusterView,
  CONFIRM_MS,
  EditQueue,
  hasMap,
  haveQuorum,
  isNewestMap,
  loadNameReuse,
  type MapParts,
  type Propose,
  rowsOfKeyspaces,
  tooFewVoters,
} from '@cassiopeia/kv'
import {
  decideEdit,
  type EditAnswer,
  type EditAttempt,
  type EditDecision,
  type SchemaEdit,
} from './decide-edit'
import type { WitnessReport, WitnessRequest } from './drop-witnesses'

const { membersServing } = loadNameReuse()

/** Limits the decisions on one edit. Two suffice unless the leader or a keyspace changes. */
const DECISIONS_MAX = 4

export type Decided = EditAnswer & { readonly epoch: number }

export class SchemaLeader {
  private readonly queue = new EditQueue()

  constructor(private readonly parts: MapParts) {}

  /** @throws CassioError CASSIO_UNAVAILABLE if the sender should try again. */
  async decide(edit: SchemaEdit, attempt: EditAttempt, propose: Propose): Promise<Decided> {
    const inTurn = (isRecorded: boolean) =>
      this.queue.run(() => this.decideNow(edit, attempt, propose, isRecorded))
    const { decided, isCommitted } = await inTurn(attempt.isRepeat === true)
    // The confirmation runs outside the queue, since many clients may be waiting for one.
    if (isCommitted || (await isNewestMap(this.parts, decided.epoch))) return decided
    return (await inTurn(true)).decided
  }

  /** @param isRecorded Whether any outcome goes through Raft, as that of a repeat does. */
  private async decideNow(
    edit: SchemaEdit,
    attempt: EditAttempt,
    propose: Propose,
    isRecorded: boolean,
  ): Promise<{ decided: Decided; isCommitted: boolean }> {
    let witnesses: WitnessReport | undefined
    for (let tries = 0; tries < DECISIONS_MAX; tries += 1) {
      let decision!: EditDecision
      const { epoch } = await propose((map) => {
        decision = decideEdit(map, edit, { ...attempt, isRepeat: isRecorded, witnesses })
        return decision.change
      })
      const { change, answer, request } = decision
      if (request === undefined) {
        return { decided: { ...answer, epoch }, isCommitted: isRecorded || change !== undefined }
      }
      witnesses = await this.askMembers(epoch, request)
      if (witnesses === undefined) break
    }
    throw tooFewVoters(attempt.isRepeat)
  }

  /** @returns undefined if this node itself seems to be stalled or cut off. */
  private async askMembers(
    epoch: number,
    request: WitnessRequest,
  ): Promise<WitnessReport | undefined> {
    const { membership } = this.parts
    await membership.reach(epoch, CONFIRM_MS)
    const view = membership.view!
    if (view.map.epoch < epoch) return undefined
    const missing = [
      ...(await this.missingWitnesses(view, epoch, request.keyspaceIds)),
      ...(await membersServing(request.reused, this.parts)),
    ]
    return areVotersSilent(view, missing) ? undefined : { ...request, missing }
  }

  /** Does not wait for a hung member if the others suffice, since all other edits wait too. */
  private async missingWitnesses(
    view: ClusterView,
    epoch: number,
    keyspaceIds: readonly number[],
  ): Promise<string[]> {
    if (keyspaceIds.length === 0) return []
    const rows = rowsOfKeyspaces(view, keyspaceIds)
    const missing = new Set(view.everyone.map((seat) => view.addressOf(seat)))
    return new Promise((resolve, reject) => {
      const asking = view.everyone.map(async (seat) => {
        if (!(await hasMap(this.parts, view, seat, epoch))) return
        missing.delete(view.addressOf(seat))
        if (!haveQuorum(view, [...missing], rows)) resolve([])
      })
      Promise.all(asking).then(() => resolve([...missing]), reject)
    })
  }
}
