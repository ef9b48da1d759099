/** Compares the answers of Redis and of a node. */
import type { Answer, Command } from '../../sim/protocols/redis-client'

const UNORDERED = /^(KEYS|HKEYS|HVALS|SMEMBERS|SUNION|SINTER|SDIFF)$/
const SHOWN_LENGTH_MAX = 300

/** Removes from an answer what each server may choose: the order of members, and idle times. */
export function canonical(command: Command, answer: Answer): unknown {
  if (answer instanceof Error) return { error: answer.message }
  if (!Array.isArray(answer)) return answer
  const name = String(command[0])
  if (UNORDERED.test(name)) return [...answer].sort()
  if (name === 'HGETALL') return sortedPairs(answer)
  const rows = answer as Answer[][]
  if (name === 'XPENDING' && command.length > 3) {
    return rows.map(([id, consumer, _idleMs, deliveries]) => [id, consumer, deliveries])
  }
  // Releases of Redis differ in when they create a consumer, and in how they estimate the lag.
  if (name === 'XINFO') return rows.map((group) => [group[1], group[5], group[7]])
  return answer
}

export function sortedPairs(items: readonly Answer[]): string[] {
  return items.flatMap((item, i) => (i % 2 ? [] : `${item} = ${items[i + 1]}`)).sort()
}

/** Describes the first difference between two canonical answers, if they have one. */
export function differenceOf(theirs: unknown, ours: unknown, path = ''): string | undefined {
  if (!Array.isArray(theirs) || !Array.isArray(ours)) {
    if (JSON.stringify(theirs) === JSON.stringify(ours)) return undefined
    return `answer${path} is ${shown(ours)}, and in Redis ${shown(theirs)}`
  }
  for (let i = 0; i < Math.max(theirs.length, ours.length); i += 1) {
    const found = differenceOf(theirs[i], ours[i], `${path}[${i}]`)
    if (found !== undefined) return found
  }
  return undefined
}

export function shownCommand(command: Command): string {
  return `${shown(command.slice(0, 12).join(' '))} (${command.length} words)`
}

function shown(value: unknown): string {
  const text = JSON.stringify(value) ?? 'missing'
  return text.replaceAll(/([._])\1{4,}/g, '$1$1$1').slice(0, SHOWN_LENGTH_MAX)
}
