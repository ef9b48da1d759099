import { POSIX_SHELL, WINDOWS_SHELL } from '../../../src/node/process/shell-syntax'

test.each([
  ['data/a.b', 'data/a.b', 'data/a.b'],
  ['C:\\data', "'C:\\data'", 'C:\\data'],
  ["Ann's data", "'Ann'\\''s data'", '"Ann\'s data"'],
  ['my data\\', "'my data\\'", '"my data\\\\"'],
  ['a,b', 'a,b', '"a,b"'],
  ['$data', "'$data'", "'$data'"],
])('shell syntax: the word %s: is %s in sh, and %s on Windows', (text, posix, windows) => {
  expect([POSIX_SHELL.word(text), WINDOWS_SHELL.word(text)]).toEqual([posix, windows])
})
