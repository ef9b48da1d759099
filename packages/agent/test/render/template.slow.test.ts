import { spawnSync } from 'node:child_process'
import { KeyedRandom } from '@cassiopeia/env'
import { parse } from 'yaml'
import { chooseSeed } from '../../../../test/seed'
import { plainValue } from '../../src/render/data'
import { QUOTE_FILTERS } from '../../src/render/quote'
import { readFileSettings } from '../../src/render/settings'
import { Template } from '../../src/render/template'

const DATA: Record<string, unknown> = {
  'service:web': [{ address: '::1', port: 80, meta: {} }],
  'names:': ['web'],
  'key:size': 3,
  'key:map': { a: 1 },
  'key:liquid': '{{ keys.size }}',
  'key:text': 'a; b',
  'key:id': plainValue(2n ** 53n + 1n, ''),
  'key:counter': plainValue(Buffer.from('9007199254740993'), ''),
  'key:small': plainValue({ n: 5n }, ''),
  'key:rows': `[${[10n ** 17n, 2n ** 53n + 1n, 2n ** 53n, 2n ** 53n + 1n, 5n].map((id) => `{"id":${id}}`)}]`,
  'key:json': '{"id": -9007199254740993, "text": "9007199254740993", "#": "#1"}',
  'host:h1': { labels: { disk: 'ssd' } },
}

function render(text: string) {
  return new Template(text, 't').render('h1', (source) => ({ value: DATA[source], versions: [] }))
}

describe('templates', () => {
  test.each([
    ['{{ services.web.first | host_port }}', '[::1]:80', ['service:web']],
    [
      '{% for p in services %}{{ p[0] }}{{ p[1].size }}{% endfor %}',
      'web1',
      ['names:', 'service:web'],
    ],
    ['{{ services.web[0].meta.weight | default: 1 }}', '1', ['service:web']],
    ['{{ keys.size }}{% if keys.none %}!{% endif %}', '3', ['key:size', 'key:none']],
    [
      '{{ keys.liquid }} {{ keys.map | json }}',
      '{{ keys.size }} {"a":1}',
      ['key:liquid', 'key:map'],
    ],
    ['{{ "w6k=" | base64_decode }}', '\u00e9', []],
    ['{% assign unused = 9 | divided_by: 0 %}{{ 9 | divided_by: 0 | at_most: 5 }}', '5', []],
    ['{{ 0 | divided_by: 0 | at_least: 1 }} {{ "auto" | to_integer | at_least: 2 }}', '1 2', []],
    ['{% assign n = "a" | to_integer %}{% if n > 0 %}y{% else %}n{% endif %}', 'n', []],
    ['{{ host.name }}\r\n', 'h1\n', []],
    ['{{ host.labels.disk }}', 'ssd', ['host:h1']],
    ['{{ 86400 | date: "%F %H" }} {{ keys.text | nginx }}', '1970-01-02 00 "a; b"', ['key:text']],
  ])('%j: gives its text, and reads only what it names', (template, text, sources) => {
    const draft = render(template)
    expect([draft.text, [...draft.data.keys()]]).toEqual([text, sources])
  })

  test.each([
    ['{{ keys.id }} {{ keys.id | number }} {{ keys.id | to_integer | yaml }}', 'N3 N3 N3'],
    ['{{ keys.id | yaml }} {{ keys.id | size }} {{ keys.small | json }}', '"N3" 16 {"n":"5"}'],
    ['{% if keys.small.n == "5" and keys.id contains "993" %}y{% endif %}', 'y'],
    ['{{ keys.json | parse_json | json }}', '{"id":-N3,"text":"N3","#":"#1"}'],
    ['{{ 9007199254740993 }} {{ keys.counter | plus: 2 }} {{ keys.id | minus: 1 }}', 'N3 N5 N2'],
    ['{{ 3002399751580331 | times: 3 }} {{ keys.id | modulo: 10 }}', 'N3 3'],
    [
      '{{ keys.id | divided_by: 3 }} {{ keys.id | times: -1 | abs | round }}',
      '3002399751580331 N3',
    ],
    ['{{ keys.id | at_least: 9007199254740992 }} {{ keys.counter | to_integer }}', 'N3 N3'],
    ['{% if keys.id > 9007199254740992 and keys.id == keys.counter %}y{% endif %}', 'y'],
    [
      '{% case keys.id %}{% when 9007199254740992 %}n{% when 9007199254740993 %}y{% endcase %}',
      'y',
    ],
    [
      '{{ keys.rows | parse_json | sort: "id" | map: "id" | uniq | json }}',
      '[5,N2,N3,100000000000000000]',
    ],
    ['{{ keys.rows | parse_json | where_exp: "r", "r.id == 9007199254740993" | size }}', '2'],
    [
      '{{ keys.rows | parse_json | group_by: "id" | size }} {{ keys.rows | parse_json | sum: "id" }}',
      '4 127021597764222983',
    ],
    [
      '{{ 7 | divided_by: 2 }} {{ -7 | modulo: 3 }} {{ 1.5 | plus: 1 }} {{ "x" | plus: 1 }}',
      '3.5 2 2.5 1',
    ],
  ])('%j: whole numbers beyond 2^53 stay exact', (template, text) => {
    expect(render(template).text).toBe(text.replaceAll('N', '900719925474099'))
  })

  test.each([
    ['{% assign n = keys.id | to_integer %}{{ n.constructor }}', 'undefined variable'],
    ['{{ "9007199254740993.5" | parse_json }}', 'would lose digits'],
    ['{% assign a = 9 %}{% for i in (1..40) %}{% assign a = a | times: a %}{% endfor %}', 'digits'],
    ['{{ 100 | divided_by: 0 }}', 'has no result'],
    ['{{ 1 | modulo: 0 | plus: 1 | append: "s" }}', 'has no result'],
    ['{{ "10s" | to_integer | json }}', 'has no result'],
    ['{{ "4G" | times: 1024 }}', 'has no result'],
    ['{{ "1,4G" | split: "," | sum }}', 'has no result'],
    ['{{ "/u3+7Q==" | base64_decode }}', 'not UTF-8'],
    ['{% include "other" %}', 'cannot read files'],
    ['{% if false %}{% render "other" %}{% endif %}', 'cannot read files'],
    ['{% liquid\nlayout "other" %}', 'cannot read files'],
    ['{{ keys.map.constructor }}', 'undefined variable'],
    ['{{ keys.text.constructor.constructor }}', 'undefined variable'],
    ['{{ keys.__proto__.toString }}', 'undefined variable'],
    ['{{ process.env }}', 'undefined variable'],
    ['{% for i in (1..999999999) %}{% endfor %}', 'limit exceeded'],
    [
      '{% assign a = "x" %}{% for i in (1..40) %}{% assign a = a | append: a %}{% endfor %}',
      'limit',
    ],
    [
      '{% assign r = (1..9999) %}{% for a in r %}{% for b in r %}{% for c in r %}{% endfor %}{% endfor %}{% endfor %}',
      'limit',
    ],
    ['{{ "now" | date: "%s" }}', 'cannot read the clock'],
    ['{{ services.web | sample }}', 'undefined filter'],
    ['{{ range service "web" }}', 'looks like a Go template'],
    ['{{ keys[\u201cmap\u201d] }}', 'curly quotes'],
    ['', 'is empty'],
    ['{{ keys.map }}', 'add | json'],
    ['{% for k in keys %}{% endfor %}', 'use prefix'],
    ['\n {{ keys.text | word }}', 't, line 2, column 2: the filter word takes only'],
    ['{% for s in services.web %}', 't, line 1'],
  ])('%j: is refused', (template, message) => {
    expect(() => render(template)).toThrow(message)
  })

  const seed = chooseSeed()
  test(`filters: sh and YAML read random texts back (CASSIO_TEST_SEED=${seed})`, () => {
    const random = new KeyedRandom(seed, 'quote')
    const alphabet = [...'a \'"\\$`;#:{}%\n\r\t\x7f\x85\u2028é😀']
    const character = () => alphabet[random.u32() % alphabet.length]
    const texts = Array.from({ length: 200 }, (_, i) =>
      Array.from({ length: i % 9 }, character).join(''),
    )
    const { shell, yaml, nginx } = QUOTE_FILTERS
    const printed = spawnSync('sh', ['-c', `printf '%s\\0' ${texts.map(shell!).join(' ')}`])
    expect(String(printed.stdout).split('\0').slice(0, -1)).toEqual(texts)
    expect(parse(texts.map((text) => `- ${yaml!(text)}\n`).join(''))).toEqual(texts)
    expect(() => nginx!('$host')).toThrow('no $')
  })

  test('settings: all mistakes are reported together', () => {
    const given = { template: 't', wait: '5s:1s', signal: 'KILL', probe: 'localhost', spred: '1s' }
    expect(readFileSettings(given)).toEqual([
      expect.stringContaining('"spred" is not a setting'),
      'file is missing',
      expect.stringContaining('signal must be one of HUP'),
      'signal needs pid-file',
      expect.stringContaining('probe must be http://'),
      'wait must be MIN:MAX, such as 1s:10s',
    ])
  })
})
