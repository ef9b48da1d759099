/** Tests run from the TypeScript sources; only tests of real processes need `npm run build` first. */
module.exports = {
  testEnvironment: '<rootDir>/test/jest/environment.js',
  roots: ['<rootDir>/packages', '<rootDir>/test'],
  testMatch: ['**/test/**/*.test.ts'],
  transform: { '^.+\\.ts$': '<rootDir>/test/jest/transform.js' },
  moduleNameMapper: { '^@cassiopeia/([a-z]+)$': '<rootDir>/packages/$1/src/index.ts' },
  // Some machines are five times slower for minutes.
  testTimeout: 300_000,
  maxWorkers: 2,
  // Tests run in a context of their own, where each look at a global costs as much as hashing a key. Those that tests
  // replace, and those that libraries declare again, cannot be here.
  sandboxInjectedGlobals:
    'Array ArrayBuffer Atomics BigInt Buffer DataView Date Error Float64Array Int32Array JSON Map Math Number Object '
      .concat(
        'Promise RangeError Reflect Set SharedArrayBuffer String Symbol TypeError Uint16Array Uint32Array ',
      )
      .concat('Uint8Array WeakMap')
      .split(' '),
  // What earlier tests leave in a process makes each collection of garbage slower.
  workerIdleMemoryLimit: '500MB',
}
