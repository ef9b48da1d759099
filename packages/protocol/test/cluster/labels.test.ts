import { labelsViolation, type MemberSelector, parseSelector } from '../../src/cluster/labels'

const MEMBERS = [
  { rack: 'a', datacenter: 'east', state: 'alive', labels: { disk: 'ssd' } },
  { rack: 'b', datacenter: 'east', state: 'suspected', labels: { disk: 'hdd' } },
  { rack: 'c', datacenter: 'west', state: 'unknown', role: 'joined' },
]

test.each<[MemberSelector, string]>([
  [{}, 'abc'],
  ['disk=ssd', 'a'],
  ['disk != ssd', 'bc'],
  ['disk', 'ab'],
  ['!disk', 'c'],
  ['datacenter=east, state!=alive', 'b'],
  [{ rack: 'b', role: 'normal' }, 'b'],
  ['constructor', ''],
])('selector: %j: selects %j', (selector, racks) => {
  expect(MEMBERS.filter(parseSelector(selector)).map(({ rack }) => rack)).toEqual([...racks])
})

test.each(['', 'a,', 'a=', '=b', '!a=b', 'a==b', 'a=b c=d', 'state=up', null, { a: undefined }])(
  'selector: %j: is refused',
  (selector) => {
    expect(() => parseSelector(selector as string)).toThrow(
      expect.objectContaining({ code: 'CASSIO_INVALID' }),
    )
  },
)

test('labels: their size is limited, and each can be named in a selector', () => {
  expect(labelsViolation({ a: 'é'.repeat(255) })).toBeUndefined()
  const values = ['é'.repeat(256), '', 'b,c', 'b=c', 'b c', '\x1b', '\ud800', 1]
  const wrong = [...values.map((a) => ({ a })), { state: 'a' }, { '!a': 'b' }, ['a'], new Map()]
  expect(wrong.filter((each) => labelsViolation(each) === undefined)).toEqual([])
})
