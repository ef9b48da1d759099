import type { PlacementMember, Where } from '../../api/answers'
import { escapeKey, isSameKey, type KeyName, showKey } from '../../api/key-name'
import type { Neighbour } from '../../charts/neighbours'
import { Sky } from '../../charts/sky'

export interface PlacedKey {
  readonly key: KeyName
  readonly where: Where
}

interface StarChartProps {
  readonly centre: PlacedKey
  readonly members: readonly PlacementMember[]
  readonly neighbours: readonly Neighbour[]
  readonly others: readonly PlacedKey[]
  /** The id of the member whose vectors are highlighted. */
  readonly lit: string | undefined
  readonly onSelect: (key: KeyName) => void
}

const RINGS = [30, 60, 90] as const

/** Draws the vectors of nodes and keys that lie within 90° of the centre partition's vector. */
export function StarChart(props: StarChartProps) {
  const { centre, members, neighbours, others, lit, onSelect } = props
  const { partitionVector, vector: keyVector } = centre.where
  const replicas = neighbours.filter(({ isReplica }) => isReplica)
  const sky = new Sky(
    partitionVector,
    replicas.map(({ vector }) => vector),
  )
  const numbers = new Map(neighbours.map(({ member }, i) => [member.id, i + 1]))
  const nearestVectors = new Set(neighbours.map(({ vector }) => vector))
  const key = sky.place(keyVector)
  const names = replicas.map(({ member }) => member.address).join(', ')
  return (
    <svg
      viewBox="-1.06 -1.06 2.12 2.12"
      role="img"
      aria-label={`Chart of the placement: ${showKey(centre.key)} is held by ${names}`}
    >
      <circle class="sky-disc" r={1} />
      {RINGS.map((degrees) => (
        <g key={degrees} class="ring">
          <circle r={degrees / 90} />
          <text x={0.012} y={-degrees / 90 + 0.055}>
            {degrees}°
          </text>
        </g>
      ))}
      {members.flatMap((member) =>
        member.vectors.flatMap((vector, i) => {
          const { x, y, angle } = sky.place(vector)
          if (angle > 90 || nearestVectors.has(vector)) return []
          const isLit = member.id === lit
          return (
            <circle
              key={`${member.id} ${i}`}
              class={isLit ? 'star lit' : 'star'}
              cx={x}
              cy={y}
              r={isLit ? 0.014 : 0.008}
            >
              <title>{member.address}</title>
            </circle>
          )
        }),
      )}
      {others
        .filter((other) => !isSameKey(other.key, centre.key))
        .map((other) => {
          const { x, y, angle } = sky.place(other.where.vector)
          if (angle > 90) return null
          return (
            // biome-ignore lint/a11y/noStaticElementInteractions: the field above finds any key by keyboard
            <path
              key={escapeKey(other.key)}
              class="other-key"
              d={diamond(x, y, 0.014)}
              onClick={() => onSelect(other.key)}
            >
              <title>{showKey(other.key)}</title>
            </path>
          )
        })}
      {replicas.map(({ member, vector }) => {
        const { x, y } = sky.place(vector)
        return <line key={member.id} class="bond" x1={0} y1={0} x2={x} y2={y} />
      })}
      <line class="to-partition" x1={0} y1={0} x2={key.x} y2={key.y} />
      <circle class="middle" r={0.018} />
      {/* Replicas are drawn last, on top. */}
      {[...neighbours]
        .reverse()
        .sort(byReplica)
        .map(({ member, vector, isReplica }) => {
          const { x, y, angle } = sky.place(vector)
          if (angle > 90) return null
          const name = ['node', isReplica && 'replica', member.id === lit && 'lit']
          return (
            <g key={member.id} class={name.filter(Boolean).join(' ')}>
              <circle cx={x} cy={y} r={isReplica ? 0.05 : 0.04} />
              <text x={x} y={y}>
                {numbers.get(member.id)}
              </text>
              <title>{member.address}</title>
            </g>
          )
        })}
      <path class="the-key" d={diamond(key.x, key.y, 0.034)}>
        <title>{showKey(centre.key)}</title>
      </path>
    </svg>
  )
}

function byReplica(one: Neighbour, other: Neighbour): number {
  return Number(one.isReplica) - Number(other.isReplica)
}

function diamond(x: number, y: number, size: number): string {
  return `M${x} ${y - size}l${size} ${size}l${-size} ${size}l${-size} ${-size}z`
}
