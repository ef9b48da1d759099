import { HoldBack } from '../../src/view/hold-back'

/**
 * Runs steps such as `a:W2`, a version of the key `a` by the write `W` with 2 rows.
 * @returns the names that each step releases.
 */
function released(steps: string): string[] {
  const holdBack = new HoldBack(true)
  let count = 0
  return steps.split(' ').flatMap((step) => {
    const [name, write] = step.split(':') as [string, string?]
    const mark = write ? { writeId: write[0]!, count: Number(write[1]), replaced: '' } : undefined
    if (step === 'skip') holdBack.onSkip()
    else if (step === 'begin') count = holdBack.addedCount
    else if (step === 'pass') holdBack.onBarrier(count)
    else holdBack.add({ name, stamp: undefined, value: undefined, fields: undefined, mark }, '', 0)
    const names = holdBack.take().map((version) => version.name)
    return names.length === 0 ? [] : [`${step} ${names.join('')}`]
  })
}

test.each([
  ['a complete write', 'a:W2 c b:W2', ['c c', 'b:W2 ab']],
  ['a later write of a held key', 'a:W2 a b:W2', ['b:W2 aab']],
  ['a row that never comes', 'a:W2 begin pass', ['pass a']],
  ['a write that begins during a barrier', 'a:W2 begin c:X2 pass d:X2', ['pass a', 'd:X2 cd']],
  ['a skip', 'skip a b:X2 c:X2 begin pass d', ['pass abc', 'd d']],
  // The skipped version of `a` may belong to W, or W may be a new write. Only a barrier can tell.
  ['a skip, then an incomplete write', 'skip a begin b:W2 pass c begin pass', ['pass abc']],
  ['a skip, then a write that completes', 'skip a begin b:W2 pass c:W2', ['c:W2 abc']],
])('hold-back: %s: rows are released together', (_, steps, expected) => {
  expect(released(steps)).toEqual(expected)
})
