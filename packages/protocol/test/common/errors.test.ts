import {
  CassioError,
  decodeFault,
  ERROR_CODES,
  type ErrorCode,
  encodeFault,
  errorFromWire,
  errorOfRepeat,
  errorToWire,
  isErrorCode,
  isMomentary,
  isTransient,
  isUnanswered,
  mayHaveApplied,
  mayPass,
  pack,
  refusesConnection,
  unpack,
} from '../../src'

describe('errors', () => {
  it('errors: across the wire: everything that they carry survives', () => {
    const error = new CassioError('CASSIO_TIMEOUT', '1 of 2', {
      applied: 'unknown',
      received: 1,
      required: 2,
      stamp: '1-0-0000000000000000',
      causes: [{ node: 'a:1', code: 'CASSIO_CONNECTION', message: 'refused' }],
    })
    const back = errorFromWire(unpack(pack(errorToWire(error))))
    expect(back).toBeInstanceOf(CassioError)
    expect(errorToWire(back)).toEqual(errorToWire(error))
    const fault = decodeFault(encodeFault(7, error))
    expect([fault.message, fault.advice]).toEqual(['1 of 2', ERROR_CODES.CASSIO_TIMEOUT])
  })

  it('errors: specific advice: overrides that of the code, and survives', () => {
    const error = new CassioError('CASSIO_INVALID', 'm', { advice: 'Do that.' })
    expect(errorFromWire(errorToWire(error)).advice).toBe('Do that.')
    expect(errorToWire(new CassioError('CASSIO_INVALID', 'm'))).not.toHaveProperty('advice')
  })

  it.each(Object.keys(ERROR_CODES) as ErrorCode[])('errors: %s: survives bare', (code) => {
    const back = errorFromWire(errorToWire(new CassioError(code, 'm')))
    expect([back.code, back.applied, back.received, back.causes]).toEqual([
      code,
      'none',
      undefined,
      [],
    ])
  })

  it.each<[string, unknown]>([
    ['nothing', undefined],
    ['null', null],
    ['text', 'CASSIO_TIMEOUT'],
    ['no code', { message: 'm' }],
    ['an unknown code', { code: 'CASSIO_NEW', message: 'm' }],
    ['the name of an object method', { code: 'toString', message: 'm' }],
    ['no message', { code: 'CASSIO_TIMEOUT' }],
  ])('errors: %s from the wire: CASSIO_PROTOCOL', (_what, wire) => {
    expect(errorFromWire(wire).code).toBe('CASSIO_PROTOCOL')
  })

  it('errors: malformed details from the wire: left out', () => {
    const good = { node: 'a', code: 'CASSIO_FAILED', message: 'm' }
    const causes = [null, 5, { node: 'a' }, { ...good, node: 5 }, { ...good, code: 'x' }, good]
    const wire = { code: 'CASSIO_FAILED', message: 'm', applied: 'maybe', received: '1', causes }
    const error = errorFromWire(wire)
    expect(error.causes).toEqual([good])
    expect([error.applied, error.received]).toEqual(['none', undefined])
  })

  it.each<[string, (code: ErrorCode) => boolean, string]>([
    ['isUnanswered', isUnanswered, 'CLOSED CONNECTION TIMEOUT'],
    ['isMomentary', isMomentary, 'CLOSED CONNECTION OVERLOADED STALE_MAP TIMEOUT'],
    [
      'isTransient',
      (code) => isTransient(new CassioError(code, 'm')),
      'CONNECTION DISK_FULL FAILED OVERLOADED STALE_MAP TIMEOUT UNAVAILABLE',
    ],
    [
      'mayHaveApplied',
      (code) => mayHaveApplied(new CassioError(code, 'm')),
      'CLOSED CONNECTION INTERNAL PROTOCOL TIMEOUT',
    ],
    [
      'refusesConnection',
      refusesConnection,
      'FORBIDDEN FOUNDING_MISMATCH IDENTITY TLS_REQUIRED UNAUTHORIZED',
    ],
  ])('errors: %s: holds for exactly its codes', (_name, question, names) => {
    const codes = (Object.keys(ERROR_CODES) as ErrorCode[]).filter((code) => question(code))
    expect(codes.sort()).toEqual(names.split(' ').map((name) => `CASSIO_${name}`))
  })

  it('errors: a failed repeat: only a verdict on the request rules the first attempt out', () => {
    const appliedAfter = (code: ErrorCode) => errorOfRepeat(new CassioError(code, 'm')).applied
    expect([appliedAfter('CASSIO_INVALID'), appliedAfter('CASSIO_FENCED')]).toEqual([
      'none',
      'none',
    ])
    for (const code of (Object.keys(ERROR_CODES) as ErrorCode[]).filter(mayPass)) {
      expect([code, appliedAfter(code)]).toEqual([code, 'unknown'])
    }
  })

  it('errors: isErrorCode: own codes only', () => {
    expect([isErrorCode('CASSIO_CONFIG'), isErrorCode('constructor'), isErrorCode(5)]).toEqual([
      true,
      false,
      false,
    ])
  })

  it.each(Object.entries(ERROR_CODES))('errors: %s: its advice is a sentence', (_code, advice) => {
    expect(advice).toMatch(/^[A-Z].{20,}\.$/)
  })
})
