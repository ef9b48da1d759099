import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Child } from './processes'

test.each(['stdout', 'stderr'] as const)(
  'child: a character of %s arrives in two chunks: stays whole',
  async (name) => {
    const program = `const bytes = Buffer.from('a└b')
      process.${name}.write(bytes.subarray(0, 2))
      process.stdin.resume().on('end', () => process.${name}.write(bytes.subarray(2)))`
    const child = new Child(spawn(process.execPath, ['-e', program]))
    await once(child.process[name]!, 'data')
    child.process.stdin!.end()
    expect((await child.exited)[name]).toBe('a└b')
  },
)
