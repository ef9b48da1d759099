/**
 * Decides on an operator's edit of keyspaces while this node leads the voters:
 *
 * 1. `editKeyspacesOnce` checks the edit against the leader's map.
 * 2. If it uses a freed name or number (`name-reuse.ts`), the members are asked, and step 1 repeats.
 * 3. A change is proposed through Raft. If the edit was resent, Raft also records a refusal or an
 *    outcome without a change, so that a late first attempt is not applied (`access/edit-once.ts`).
 */
import type { ClusterMap, FreedName } from '@cassiopeia/protocol'
import { reusedNames } from '../topology/freed-names'
import type { MapParts } from '../topology/has-map'
import { type EditedKeyspaces, editKeyspacesOnce } from './edit-keyspaces'
import { describeKeyspaces, parseKeyspaceEdit } from './keyspace-forms'
import type { KeyspaceEditCall, Leader, Propose } from './leader-calls'
import { ReuseCheck } from './name-reuse'

interface Parts extends MapParts {
  readonly propose: Propose
  /** Throws once the caller has given up. */
  readonly checkDeadline: () => void
}

/** @throws CassioError as `editKeyspaces`; CASSIO_UNAVAILABLE if the sender should try again. */
export async function decideKeyspaceEdit(
  given: KeyspaceEditCall,
  parts: Parts,
): ReturnType<Leader['keyspace-edit']> {
  const call = { ...given, edit: parseKeyspaceEdit(given?.edit) }
  const reuse = new ReuseCheck(call, parts)
  const { map, id, refusal } = await decide(call, reuse, parts)
  if (refusal !== undefined) throw refusal
  const keyspace = describeKeyspaces(map).find((each) => each.id === id) ?? null
  return { epoch: map.epoch, keyspace }
}

async function decide(
  call: KeyspaceEditCall,
  reuse: ReuseCheck,
  { propose, checkDeadline }: Parts,
): Promise<EditedKeyspaces & { readonly map: ClusterMap }> {
  for (;;) {
    let edited!: EditedKeyspaces
    let unchecked: FreedName | undefined
    const map = await propose((current) => {
      edited = editKeyspacesOnce(current, call, reuse)
      const reused = reusedNames(current, edited.change?.keyspaces)
      unchecked = reused.find((freed) => !reuse.hasPassed(freed))
      return unchecked === undefined ? edited.change : undefined
    })
    if (unchecked === undefined) return { ...edited, map }
    checkDeadline()
    await reuse.check(unchecked)
  }
}
