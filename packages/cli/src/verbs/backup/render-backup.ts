import type { CheckedPoint } from '@cassiopeia/backup'

/** Texts and JSON about points. Pure. */

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

export function pointToJson(point: CheckedPoint): object {
  const { name, cluster, number, takenAtMs, manifest, packBytes } = point
  return {
    point: name,
    cluster,
    kind: number === 0 ? 'full' : 'increment',
    takenAtMs,
    cells: manifest?.cellCount ?? null,
    cellBytes: manifest?.cellBytes ?? null,
    packBytes,
    files: manifest?.fileCount ?? null,
    fileBytes: manifest?.fileBytes ?? null,
  }
}
