import type { Verb } from '../verb'

function load(): typeof import('./run-diagnostics') {
  return require('./run-diagnostics')
}

export const logLevel: Verb = {
  name: 'log-level',
  summary: 'show the log level, or change it for a time',
  operands: [
    { name: 'LEVEL', optional: true, choices: ['debug', 'info', 'warn', 'error', 'reset'] },
    { name: 'NODE', optional: true },
  ],
  options: [{ name: 'for', value: 'DURATION', summary: 'for this long, up to 24h (default 10m)' }],
  examples: ['log-level', 'log-level debug --for 10m', 'log-level reset 127.0.0.1:9001'],
  notes:
    'LEVEL is debug, info, warn or error. Afterwards, after a restart, or with reset, a node has the ' +
    'level with which it was started. NODE is an address or the beginning of an id; without it all ' +
    'members are meant. Exits with 1 if some of them could not be changed.',
  takesConsistency: false,
  run: (call) => load().runLogLevel(call),
}

export const profile: Verb = {
  name: 'profile',
  summary: 'record where a node spends its processor time',
  operands: [{ name: 'NODE' }],
  options: [
    { name: 'for', value: 'DURATION', summary: 'for this long, up to 5m (default 30s)' },
    {
      name: 'output',
      value: 'FILE',
      summary: 'the file to write, or - for standard output (default: named after node and time)',
    },
  ],
  examples: ['profile 127.0.0.1:9000 --for 30s --output node.cpuprofile'],
  notes:
    'NODE is an address or the beginning of an id. The file opens in the developer tools of Chrome ' +
    "and in VS Code. It shows the node's event loop, not its threads, and has no keys or values. A " +
    'node takes one profile at a time. Ctrl-C ends it without a file.',
  takesConsistency: false,
  endsInOrder: true,
  run: (call) => load().runProfile(call),
}
