import { type LineFacts, proposeLine } from '../../src/restore/propose-line'

/** @param line A letter for the cluster, and perhaps the number of its line. */
function facts(line: string, fromMs: number, untilMs: number, more = {}): LineFacts {
  return {
    line,
    label: line,
    clusterId: line[0]!,
    fromMs,
    untilMs,
    hasPoint: true,
    isEmpty: false,
    ...more,
  }
}

const on = (node: string, ...members: string[]) => ({ lineage: { nodes: [[node, '']], members } })
const EMPTY = { isEmpty: true }

test.each<[string, LineFacts[], string | undefined, boolean?]>([
  ['this cluster is new and empty', [facts('a', 1, 2), facts('t', 3, 4, EMPTY)], 'a'],
  [
    'this one was emptied, and ran beside another',
    [facts('a', 1, 3), facts('t', 2, 4, EMPTY)],
    undefined,
  ],
  ['programs have written to it', [facts('a', 1, 2), facts('t', 3, 4)], undefined],
  ['it was restored before', [facts('a', 1, 2), facts('t', 3, 4)], 't', true],
  [
    'it was restored, and then emptied',
    [facts('a', 1, 2), facts('t', 3, 4, EMPTY)],
    undefined,
    true,
  ],
  ['one cluster has followed another', [facts('a', 1, 2), facts('b', 3, 4)], 'b'],
  ['two have run side by side', [facts('a', 1, 3), facts('b', 2, 4)], undefined],
  [
    'only one is old enough for --at',
    [facts('a', 1, 3), facts('b', 2, 4, { hasPoint: false })],
    'a',
  ],
  ['a clone', [facts('a', 1, 2, on('x', 'x')), facts('a.2', 3, 4, on('x', 'x'))], undefined],
  [
    'a clone, and the original was emptied',
    [facts('a', 1, 4, EMPTY), facts('a.2', 2, 3)],
    undefined,
  ],
  [
    'a clone, and --keep has deleted the points of the original up to --at',
    [facts('a', 3, 4, { hasPoint: false }), facts('a.2', 1, 2)],
    undefined,
  ],
  [
    'a clone gave the home up in a drill, months ago',
    [facts('a', 1, 9e9, on('e', 'e', 'w')), facts('a.2', 2, 3, on('w', 'w'))],
    undefined,
  ],
  [
    'a site was given up',
    [facts('a', 1, 2, on('w', 'w')), facts('a.2', 3, 4, on('e', 'e', 'w'))],
    'a',
  ],
  [
    'it had the first line',
    [facts('a', 1, 4, on('e', 'e', 'w')), facts('a.2', 2, 3, on('w', 'w'))],
    'a.2',
  ],
  [
    'each gave the other up',
    [facts('a', 1, 2, on('w', 'w')), facts('a.2', 3, 4, on('e', 'e'))],
    undefined,
  ],
])('proposal of a line: %s', (_, lines, expected, wasRestored = false) => {
  expect(proposeLine(lines, { clusterId: 't', wasRestored })?.line).toBe(expected)
})
