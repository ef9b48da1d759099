import { ReplicaQuorum, type RowQuorum } from '@cassiopeia/protocol'

/** That of a row which does not change. */
export function atRest(replicas: number, required: number): RowQuorum {
  const all = new ReplicaQuorum([{ replicas: 2 ** replicas - 1, required }])
  return { present: all, next: all, joint: all, leaving: 0 }
}
