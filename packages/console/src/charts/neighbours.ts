import type { PlacementMember, Where } from '../api/answers'
import { angleBetween, nearest, type Vector } from './sky'

/** A member and its distance from a partition: the angle between their placement vectors. */
export interface Neighbour {
  readonly member: PlacementMember
  /** The member's vector that is nearest to the partition. Its other vectors do not count. */
  readonly vector: Vector
  /** In degrees. */
  readonly angle: number
  readonly isReplica: boolean
}

/** Members by their distance from a partition, nearest first. Pure. */
export function neighboursOf(
  members: readonly PlacementMember[],
  { partitionVector, replicas }: Pick<Where, 'partitionVector' | 'replicas'>,
): readonly Neighbour[] {
  return members
    .map((member) => {
      const vector = nearest(member.vectors, partitionVector)
      return {
        member,
        vector,
        angle: angleBetween(vector, partitionVector),
        isReplica: replicas.some(({ id, machine = id }) => machine === member.id),
      }
    })
    .sort((one, other) => one.angle - other.angle)
}
