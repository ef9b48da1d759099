import { KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, reconcile } from '@cassiopeia/protocol'
import { amount, chooseSeed } from '../../../../../test/seed'
import { mergeAnswers } from '../../../src/replication/coordinator/slice-merge'
import { TombstonePiles } from '../../../src/replication/coordinator/tombstone-piles'
import type { Slice, SliceAnswer } from '../../../src/replication/replica/slice'
import {
  AnswerWriter,
  decodeAnswer,
  decodeSlice,
  sliceBytes,
  writeSlice,
} from '../../../src/replication/replica/slice-format'
import { nameOf, PartitionCells, unstampedCell } from './partition-cells'

const seed = chooseSeed()
const NAMES = [...'abcdefgh']
const partition = new PartitionCells(5, 10)

type Replica = Map<string, Buffer>

function drawReplica(random: KeyedRandom): Replica {
  const cellOf = (name: string) => {
    const cell = unstampedCell(partition.key(name), random.chance(0.3) ? null : name)
    cell[CELL_STAMP_AT] = random.below(3)
    return cell
  }
  return new Map(NAMES.filter(() => random.chance(0.6)).map((name) => [name, cellOf(name)]))
}

/** An answer with the cells of all names and one page, which may end early. */
function answerOf(replica: Replica, order: readonly string[], cellsMax: number): SliceAnswer {
  const all = order.flatMap((name) => replica.get(name) ?? [])
  const page = { cells: all.slice(0, cellsMax), isComplete: all.length < cellsMax }
  return { cells: NAMES.map((name) => replica.get(name)), pages: [page] }
}

function encode({ cells, pages }: SliceAnswer): Buffer {
  const writer = new AnswerWriter()
  for (const cell of cells) writer.addCell(cell, 0)
  for (const page of pages) {
    const bytes = Buffer.concat(page.cells)
    writer.addPage(bytes, bytes.length, page.isComplete)
  }
  return writer.finish()
}

test(`slice merge: random replicas, seed ${seed}: the newest cells, as far as all pages go`, () => {
  const random = new KeyedRandom(seed, 'merge')
  for (let i = 0; i < amount(300); i += 1) {
    const replicas = Array.from({ length: 2 + random.below(2) }, () => drawReplica(random))
    const range = partition.range(1 + random.below(9), random.chance(0.5))
    const order = range.isReverse ? [...NAMES].reverse() : NAMES
    const answers = replicas.map((each) => answerOf(each, order, 1 + random.below(range.cellsMax)))
    const newestOf = (name: string) =>
      replicas
        .flatMap((each) => each.get(name) ?? [])
        .sort((a, b) => reconcile(b, 0, a, 0))
        .at(0)
    const ends = answers.map(({ pages: [page] }) =>
      page!.isComplete ? order.length : order.indexOf(nameOf(page!.cells.at(-1)!)) + 1,
    )
    const covered = order.slice(0, Math.min(...ends)).flatMap((name) => newestOf(name) ?? [])
    const isComplete =
      answers.every(({ pages }) => pages[0]!.isComplete) && covered.length <= range.cellsMax
    const slice = partition.sliceOf(NAMES, [range])
    const { answer, missing } = mergeAnswers(slice, answers, Number.POSITIVE_INFINITY)
    const hex = (cells: readonly (Buffer | undefined)[]) => cells.map((c) => c?.toString('hex'))
    expect(hex(answer.cells)).toEqual(hex(NAMES.map(newestOf)))
    expect(hex(answer.pages[0]!.cells)).toEqual(hex(covered.slice(0, range.cellsMax)))
    expect(answer.pages[0]!.isComplete).toBe(isComplete)
    replicas.forEach((replica, r) => {
      const lacks = (name: string) => newestOf(name)?.equals(replica.get(name) ?? Buffer.of())
      const names = NAMES.filter((name) => lacks(name) === false)
      expect([...new Set(missing[r]!.map(nameOf))]).toEqual(names)
    })
    const least = mergeAnswers(slice, answers, 1).answer
    const found = [...least.cells, ...least.pages.flatMap(({ cells }) => cells)]
    expect(found.filter(Boolean)).toHaveLength(Math.min(1, covered.length))
  }
})

test(`slice format: seed ${seed}: read as written, refused if cut, and damage throws nothing`, () => {
  const random = new KeyedRandom(seed, 'format')
  const slice: Slice = partition.sliceOf(NAMES, [partition.range(7, true)])
  const request = Buffer.alloc(sliceBytes(slice))
  writeSlice(request, 0, slice)
  const answer = answerOf(drawReplica(random), NAMES, 4)
  const readers = [
    [request, slice, (bytes: Buffer) => decodeSlice(bytes, 0, bytes.length)],
    [encode(answer), answer, (bytes: Buffer) => decodeAnswer(bytes, slice)],
  ] as const
  for (const [bytes, expected, read] of readers) {
    expect(read(bytes)).toEqual(expected)
    const cut = Array.from(bytes, (_, length) => read(bytes.subarray(0, length)))
    expect(cut.filter(Boolean)).toEqual([])
    for (let i = 0; i < amount(1_000); i += 1) {
      const damaged = Buffer.from(bytes)
      damaged[random.below(bytes.length)] = random.below(256)
      read(damaged)
    }
  }
})

test('tombstone piles: a partition is reported once a minute, and not for short reads', () => {
  const piles = new TombstonePiles()
  const reported: number[] = []
  piles.onPile = (each) => reported.push(each)
  for (let i = 0; i < 1_000; i += 1) piles.note(1, 63, i)
  for (let i = 0; i < 30; i += 1) piles.note(2, 1_000, 1_000 + i)
  expect(reported).toEqual([2])
  piles.note(2, 10_000, 61_000)
  expect(reported).toEqual([2, 2])
})
