import { KeyedRandom, Simulation } from '@cassiopeia/env'
import { Mirror } from '@cassiopeia/mirror'
import { cellValue } from '@cassiopeia/protocol'
import { MODEL_KEYS, ModelSource } from './model-source'

const STEPS = 300
/** Longer than values live, and than a doubtful read waits. */
const CALM_MS = 20_000
const EXPIRY_ERROR_MS = 100

/**
 * A mirror of a `ModelSource`, with a slow reader. After each step, the mirror and what the reader
 * has taken must be as fresh as they claim. In the end both must equal the source, without a
 * periodic scan.
 * @returns the first fault, if any.
 */
export async function runModelWorld(seed: number): Promise<string[]> {
  const random = new KeyedRandom(seed, 'mirror model')
  const simulation = new Simulation({ seed })
  const { ports } = simulation.process('cluster')
  const host = simulation.process('host')
  const source = new ModelSource(ports, host.ports, () => simulation.nowMs, random)
  for (let i = 0; i < 30; i += 1) source.write()
  const mirror = new Mirror(source, host.ports, { rescanMs: Infinity })
  const reader = mirror.read()
  const replayed = new Map<string, string>()
  const faults: string[] = []
  let isReady = false

  const read = (count: number) => {
    for (let i = 0; i < count; i += 1) {
      const change = reader.take()
      if (change === undefined) return
      if (change.type === 'ready') isReady = true
      else if (change.type === 'set') replayed.set(change.name, textOf(change.cell)!)
      else if (!replayed.delete(change.name)) faults.push(`${change.name} is deleted twice`)
    }
  }
  const check = (name: string, get: (key: string) => string | undefined, staleMs: number) => {
    const wallMs = ports.clock.wallMs()
    for (const key of MODEL_KEYS) {
      const all = source.versions.filter((each) => each.key === key)
      const due = all.findLastIndex(({ atMs }) => atMs < simulation.nowMs - staleMs - 0.001)
      const value = get(key)
      const isAllowed = all.slice(Math.max(0, due)).some(({ value: written, expiryMs }) => {
        const isOver = expiryMs > 0 && expiryMs < wallMs + EXPIRY_ERROR_MS
        return written === value || (value === undefined && isOver)
      })
      if (isAllowed || (due < 0 && value === undefined)) continue
      faults.push(`at ${simulation.nowMs}, ${name} claims ${staleMs} ms, but ${key} is ${value}`)
    }
  }

  for (let step = 0; step < STEPS && faults.length === 0; step += 1) {
    if (random.chance(0.6)) source.write()
    if (random.chance(0.01)) host.skewClock(random.chance(0.5) ? 3_600_000 : -3_600_000)
    await simulation.advance(1 + random.below(250))
    read(random.below(3))
    if (mirror.isComplete) check('the mirror', (key) => textOf(mirror.cell(key)), mirror.staleMs)
    const readerMs = host.ports.clock.monotonicMs() - reader.currentMs
    if (isReady) check('the reader', (key) => replayed.get(key), readerMs)
  }
  source.isRough = false
  await simulation.advance(CALM_MS)
  read(Infinity)
  if (mirror.staleMs > 1_000) faults.push(`the mirror stays stale: ${mirror.staleMs} ms`)
  for (const key of MODEL_KEYS) {
    const values = [source.live(key)?.value, textOf(mirror.cell(key)), replayed.get(key)]
    if (new Set(values).size > 1) faults.push(`${key} in source, mirror and reader: ${values}`)
  }
  await mirror.close()
  return faults.slice(0, 1)
}

function textOf(cell: Buffer | undefined): string | undefined {
  return cell && cellValue(cell, 0).toString()
}
