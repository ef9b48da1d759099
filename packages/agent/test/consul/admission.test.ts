import type { Check } from '../../src/checks/check'
import { refuseFarChecks } from '../../src/consul/admission'

test.each([
  ['10.7.0.0/17', '10.7.127.1', true],
  ['10.7.0.0/17', '10.7.128.1', false],
  ['10.7.0.0/17', '::ffff:10.7.0.1', false],
  ['10.7.0.0/17', 'db', false],
  ['::/0', 'fd00::1', true],
  ['::/0', '10.7.0.1', false],
  ['fd00::/8', 'fd00::1%eth0', false],
  ['db', 'DB', true],
])('admission: check-host %s, a check of %s: allowed is %s', (pattern, host, isAllowed) => {
  const target = { type: 'tcp', address: { host, port: 80 } } as const
  const check: Check = { id: 'check', target, everyMs: 1_000, timeoutMs: 1_000, failures: 1 }
  const admit = () => refuseFarChecks([check], '192.0.2.1', [pattern])
  if (isAllowed) expect(admit).not.toThrow()
  else expect(admit).toThrow('may only check that address')
})
