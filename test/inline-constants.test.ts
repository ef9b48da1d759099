import { runInNewContext } from 'node:vm'
import { buildSync } from 'esbuild'

const { inlineConstants } = require('../scripts/inline-constants')

const ESM = 'var __esm=(fn)=>()=>Object.values(fn)[0]();'
const squeezed = (text: string) => text.replace(/\s+/g, ' ')
const lineLengths = (text: string) => text.split('\n').map((line) => line.length)

/** Returns the inlined text, after checking that its result and its layout are the same. */
function inlined(text: string): string {
  const after = inlineConstants(text)
  expect(JSON.stringify(runInNewContext(after))).toBe(JSON.stringify(runInNewContext(text)))
  expect(lineLengths(after)).toEqual(lineLengths(text))
  return after
}

test.each([
  ['a number', 'var SIZE=32;[SIZE]', '[32 ]'],
  ['arithmetic', 'var KIB=1024,LIMIT=4*KIB-1;[LIMIT]', '[4095 ]'],
  ['a negative number', 'var NO_SLOT=-1;[1-NO_SLOT,NO_SLOT**2]', '[1-(-1) ,(-1) **2]'],
  ['a frozen field', 'var Mode=Object.freeze({a:1,b:2,"b":3});[Mode.b]', '[3 ]'],
  ['a field on two lines', 'var Mode=Object.freeze({a:1});(()=>{return Mode.\na+1})()', '1 +1'],
  ['a lazy module', `${ESM}var A,SIZE,i=__esm({m(){A=2,SIZE=A+1}});i();[SIZE]`, '[3 ]'],
  ['a name that is also a property', 'var SIZE=1;[{SIZE:SIZE}.SIZE]', '[{SIZE:1 }.SIZE]'],
])('inlined constants: %s: the value replaces the name', (_, text, expected) => {
  expect(squeezed(inlined(text))).toContain(expected)
})

test.each([
  ['an assignment', 'var SIZE=1;SIZE=2;[SIZE]'],
  ['an increment', 'var SIZE=1;SIZE++;[SIZE]'],
  ['destructuring into an array', 'var SIZE=1;[SIZE]=[2];[SIZE]'],
  ['destructuring into an object', 'var SIZE=1;({a:SIZE}={a:2});[SIZE]'],
  ['a loop', 'var SIZE=1;for(SIZE of[2]);[SIZE]'],
  ['a second declaration', 'var SIZE=1,a=SIZE;var SIZE=2;[a,SIZE]'],
  ['a parameter of that name', 'var SIZE=1;((SIZE)=>[SIZE])(2)'],
  ['an inner variable of that name', 'var SIZE=1;{let SIZE=2;[SIZE]}'],
  ['a caught error of that name', 'var SIZE=1;try{throw 2}catch(SIZE){[SIZE]}'],
  ['a shorthand property', 'var SIZE=1;({SIZE})'],
  ['a conditional definition', `${ESM}var SIZE,i=__esm({m(){!1&&(SIZE=1)}});i();[SIZE]`],
  ['an object that is not frozen', 'var Mode={a:1};Object.assign(Mode,{a:2});[Mode.a]'],
  ['a frozen object with a spread', 'var Mode=Object.freeze({a:1,...{a:2}});[Mode.a]'],
  ['a frozen getter', 'var n=0,Mode=Object.freeze({get a(){return n++}});[Mode.a,Mode.a]'],
  ['a name in brackets', 'var Mode=Object.freeze({a:1});(()=>{return(Mode).a})()'],
  ['a method of the number', 'var SIZE=1;SIZE.toFixed(1)'],
  ['a value that is longer than its name', 'var A=1e6;[A]'],
  ['minus zero', 'var ZERO=-0;1/ZERO<0'],
  ['a text', 'var TEXT="1"+1;[TEXT]'],
  ['definitions in a circle', 'var AAA=BBB+1,BBB=AAA+1;[BBB]'],
])('inlined constants: %s: the name stays', (_, text) => {
  expect(inlined(text)).toBe(text)
})

test("inlined constants: esbuild's wrapper of a lazy module is recognised", () => {
  const contents = `const { cellBytes } = require('../packages/protocol/src/cells/cell')
    globalThis.size = cellBytes(1, 2)`
  const { outputFiles } = buildSync({
    stdin: { contents, resolveDir: __dirname },
    ...{ bundle: true, write: false, platform: 'node', minifySyntax: true },
  })
  const text = inlineConstants(outputFiles[0]!.text)
  expect(squeezed(text)).toMatch(/function cellBytes\([^)]*\) \{ return 32 \+/)
})
