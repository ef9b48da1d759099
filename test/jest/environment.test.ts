test('environment: after other files in this process: a promise carries one context at most', () => {
  const names = Object.getOwnPropertySymbols(Promise.resolve()).map(String)
  expect(names.filter((name) => name === 'Symbol(kResourceStore)').length).toBeLessThanOrEqual(1)
})
