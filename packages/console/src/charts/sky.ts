/**
 * Replicas are placed by ten-dimensional vectors. This file draws such vectors as stars on a chart
 * (azimuthal equidistant projection). A star's distance from the centre is the angle between its
 * vector and the centre's, and that angle decides which nodes are replicas. A star's direction from
 * the centre only serves to keep the stars apart. Pure.
 *
 * @see docs/internals/placement.md
 */

export type Vector = readonly number[]

export interface Star {
  /** The centre is at (0, 0). A distance of 1 is the horizon, 90 degrees from the centre. */
  readonly x: number
  readonly y: number
  /** The angle to the centre, in degrees. */
  readonly angle: number
}

export class Sky {
  private readonly centre: Vector
  /** Two directions at right angles to the centre and to each other. */
  private readonly right: Vector
  private readonly up: Vector

  /** @param spread Vectors to keep apart. The first two independent ones set the chart's axes. */
  constructor(centre: Vector, spread: readonly Vector[] = []) {
    this.centre = normalise(centre)
    const directions: Vector[] = []
    for (const candidate of [...spread, ...axes(centre.length)]) {
      let rest = without(normalise(candidate), this.centre)
      for (const direction of directions) rest = without(rest, direction)
      // A candidate that lies in the span of the earlier directions adds no new direction.
      if (dot(rest, rest) > 1e-6) directions.push(normalise(rest))
      if (directions.length === 2) break
    }
    const [right, up] = directions
    this.right = right!
    this.up = up!
  }

  place(vector: Vector): Star {
    const unit = normalise(vector)
    const cosine = Math.min(1, Math.max(-1, dot(unit, this.centre)))
    const angle = (Math.acos(cosine) * 180) / Math.PI
    const [x, y] = [dot(unit, this.right), dot(unit, this.up)]
    const length = Math.hypot(x, y)
    const scale = length === 0 ? 0 : angle / 90 / length
    return { x: x * scale, y: y * scale, angle }
  }
}

/** In degrees. */
export function angleBetween(one: Vector, other: Vector): number {
  const cosine = dot(normalise(one), normalise(other))
  return (Math.acos(Math.min(1, Math.max(-1, cosine))) * 180) / Math.PI
}

/** Returns the vector nearest to `to`. Of a node's vectors, only the nearest decides placement. */
export function nearest(vectors: readonly Vector[], to: Vector): Vector {
  return vectors.reduce((best, each) => (dot(each, to) > dot(best, to) ? each : best))
}

function axes(dimensions: number): Vector[] {
  return Array.from({ length: dimensions }, (_, axis) =>
    Array.from({ length: dimensions }, (_, at) => (at === axis ? 1 : 0)),
  )
}

function dot(one: Vector, other: Vector): number {
  return one.reduce((sum, coordinate, at) => sum + coordinate * other[at]!, 0)
}

function normalise(vector: Vector): Vector {
  const length = Math.sqrt(dot(vector, vector))
  return vector.map((coordinate) => coordinate / length)
}

/** Returns `vector` without its component along the unit vector `direction`. */
function without(vector: Vector, direction: Vector): Vector {
  const share = dot(vector, direction)
  return vector.map((coordinate, at) => coordinate - share * direction[at]!)
}
