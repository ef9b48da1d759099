import type { Form } from '../multi-key/calls'
import { type Finding, judge, type Sent } from './judge'

const CALL = /^(\w) (\d+)\.\.(\d+) (?:(multi|call|pcall) )?(.*) → (.*)$/

/**
 * Parses "connection begin..end [form] commands → answer". Keys are the letters a to d. The answer
 * is JSON, or 'refused', 'unknown', or 'unexcused' for an unknown outcome that may lose nothing.
 */
function parse(line: string): Sent {
  const [, connection, begin, end, form = 'alone', text, answer] = CALL.exec(line)!
  const commands = text!.split('; ').map((command) => command.split(' '))
  const keys = commands.flat().filter((word) => /^[a-d]$/.test(word))
  const call = { connection: connection!, begin: Number(begin), end: Number(end), commands, keys }
  const outcome = answer === 'refused' ? 'failed' : answer!.startsWith('un') ? 'unknown' : 'ok'
  const result = outcome === 'ok' ? JSON.parse(answer!) : undefined
  return { ...call, form: form as Form, outcome, result, mustKeepElements: answer === 'unexcused' }
}

const DATA_THEN_FLAG = ['A 1..9 SET a 1 → "OK"', 'A 2..9 SET b 1 → "OK"']
const JOB = 'A 1..2 RPUSH a job → 1'
const TAKE = 'B 3..4 call LPOP a; HSET b last job'
const PUSHES = ['A 1..3 RPUSH a x → unknown', 'A 2..3 RPUSH a y → unknown']

const GOOD: Record<string, readonly string[]> = {
  'a reader sees data without its flag': [...DATA_THEN_FLAG, 'B 3..4 MGET a b → ["1",null]'],
  'two pipelines interleave': [
    ...['A 1..9 INCRBY a 1 → 1', 'A 2..9 INCRBY b 1 → 2'],
    ...['B 3..9 INCRBY b 1 → 1', 'B 4..9 INCRBY a 1 → 2'],
  ],
  'a pipeline goes on after a refusal': [
    ...['A 1..3 SET a 1 → refused', 'A 2..3 SET b 1 → "OK"'],
    'B 4..5 MGET a b → [null,"1"]',
  ],
  'an unknown MSET is done': ['A 1..2 MSET a 1 b 1 → unknown', 'B 3..4 MGET a b → ["1","1"]'],
  'an unknown MSET is not done': ['A 1..2 MSET a 1 b 1 → unknown', 'B 3..4 MGET a b → [null,null]'],
  'an unknown write shows late': [
    ...['A 1..2 SET a 1 → unknown', 'A 3..4 SET b 1 → "OK"'],
    ...['A 5..6 GET a → null', 'A 7..8 GET a → "1"'],
  ],
  'an unknown write is overwritten after its value was moved': [
    ...['A 1..2 SET a 1 → unknown', 'B 3..4 RENAME a b → unknown', 'A 5..6 SET a 2 → "OK"'],
    'C 7..8 MGET a b → ["2","1"]',
  ],
  'a chain of unknown calls explains a read of another key': [
    ...['A 1..2 RPUSH a x → unknown', 'B 3..4 LMOVE a b LEFT RIGHT → unknown'],
    ...['C 5..6 RENAME b c → unknown', 'D 7..8 LRANGE c 0 -1 → ["x"]'],
  ],
  'unknown pushes are done in order': [...PUSHES, 'B 4..5 LRANGE a 0 -1 → ["x","y"]'],
  'only the second unknown push is done': [...PUSHES, 'B 4..5 LRANGE a 0 -1 → ["y"]'],
  'a job is lost with its connection': [JOB, `${TAKE} → unknown`, 'C 5..6 LPOP a → null'],
  'a failed pop leaves its job': [JOB, `${TAKE} → unexcused`, 'C 5..6 LPOP a → "job"'],
  'a failed script finds no job': [`${TAKE} → unexcused`, 'C 5..6 HMGET b last → ["job"]'],
  'a failed move keeps its job in the other list': [
    ...[JOB, 'B 3..4 LMOVE a b LEFT RIGHT → unexcused'],
    'C 5..6 LPOP b → "job"',
  ],
}

const BAD: Record<string, readonly [Finding['rule'], ...string[]]> = {
  'a reader sees a flag without its data': [
    ...(['connection-order', ...DATA_THEN_FLAG] as const),
    'B 3..4 MGET a b → [null,"1"]',
  ],
  'pipelined reads overtake each other': [
    'connection-order',
    ...['A 1..9 MSET a 1 b 1 → "OK"', 'B 2..9 GET a → "1"', 'B 3..9 GET b → null'],
  ],
  'each of two pipelines misses the write of the other': [
    'connection-order',
    ...['A 1..9 SET a 1 → "OK"', 'A 2..9 GET b → null'],
    ...['B 3..9 SET b 1 → "OK"', 'B 4..9 GET a → null'],
  ],
  'an unknown write overtakes an answered one': [
    'connection-order',
    ...['A 1..9 SET a 1 → "OK"', 'A 2..9 SET b 1 → unknown', 'B 3..4 MGET a b → [null,"1"]'],
  ],
  'an unknown write undoes a later one': [
    'connection-order',
    ...['A 1..2 SET a 1 → unknown', 'A 3..4 SET a 2 → "OK"', 'B 5..6 GET a → "1"'],
  ],
  'unknown pushes change places': [
    'connection-order',
    ...PUSHES,
    'B 4..5 LRANGE a 0 -1 → ["y","x"]',
  ],
  'a read is stale': ['linearizable', 'A 1..2 SET a 1 → "OK"', 'B 3..4 GET a → null'],
  'MGET sees half an MSET': [
    'linearizable',
    ...['A 1..9 MSET a 1 b 1 → "OK"', 'B 2..3 MGET a b → ["1",null]'],
  ],
  'SUNION misses a moving member': [
    'linearizable',
    ...['A 1..2 SADD a x → 1', 'A 3..9 SMOVE a b x → 1', 'B 4..5 SUNION a b → []'],
  ],
  'an unknown MULTI is half done': [
    'linearizable',
    ...['A 1..2 multi SET a 1; SET b 1 → unknown', 'B 3..4 GET a → "1"', 'B 5..6 GET b → null'],
  ],
  'a refused write shows': ['linearizable', 'A 1..2 SET a 1 → refused', 'B 3..4 GET a → "1"'],
  'an unknown write shows before it was sent': [
    'linearizable',
    ...['B 1..2 GET a → "1"', 'A 3..4 SET a 1 → unknown'],
  ],
  'an unknown write precedes a call that had ended': [
    'linearizable',
    ...['C 1..9 GET a → "1"', 'B 2..3 SET a 2 → "OK"', 'A 4..5 SET a 1 → unknown'],
    'B 10..11 GET a → "2"',
  ],
  'an unknown increment counts twice': [
    'linearizable',
    ...['A 1..2 INCRBY a 1 → unknown', 'B 3..4 GET a → "1"', 'B 5..6 GET a → "2"'],
  ],
  'a script loses its job': ['lost-element', JOB, `${TAKE} → unexcused`, 'C 5..6 LPOP a → null'],
}

test.each(Object.entries(GOOD))('redis order judge: %s: is accepted', (_, lines) => {
  expect(judge(lines.map(parse))).toBeUndefined()
})

test.each(Object.entries(BAD))('redis order judge: %s: is found', (_, [rule, ...lines]) => {
  expect(judge(lines.map(parse))?.rule).toBe(rule)
})
