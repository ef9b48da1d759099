import readline from 'node:readline'
import { PassThrough } from 'node:stream'
import { makeIo } from '../../src/process/io'
import { History } from '../../src/shell/history'
import { Notices } from '../../src/shell/notices'
import { Repl } from '../../src/shell/repl'
import { Session } from '../../src/shell/session'
import { FakeClient } from '../fake-client'

const CTRL_C = '\u0003'
const CTRL_D = '\u0004'

/** A person at a terminal in memory: types, and waits for what must appear on the screen. */
class Person {
  readonly client = new FakeClient()
  readonly notices = new Notices((text) => this.streams.errors.write(`${text}\n`))
  readonly stop = new AbortController()
  readonly done: Promise<void>
  /** Both outputs, as they would mix on a screen, without the codes that move the cursor. */
  screen = ''
  private seen = 0
  private whenChanged = () => {}
  private readonly streams = {
    input: new PassThrough(),
    output: new PassThrough(),
    errors: new PassThrough(),
  }

  constructor() {
    const io = makeIo({ ...this.streams, environment: {} })
    for (const stream of [this.streams.output, this.streams.errors]) {
      stream.on('data', (chunk: Buffer) => {
        // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what is removed
        this.screen += chunk.toString().replace(/\u001b\[[0-9;]*[A-Za-z]/g, '')
        this.whenChanged()
      })
    }
    const session = new Session({
      client: this.client,
      connected: Promise.resolve(),
      io,
      interactive: true,
      monotonicMs: () => 0,
      readFile: async () => Buffer.alloc(0),
    })
    const repl = new Repl(session, io, new History(undefined), this.notices)
    this.done = repl.run(this.stop.signal)
  }

  type(keys: string): void {
    this.streams.input.write(keys)
  }

  /** Closes the terminal. */
  hangUp(): void {
    this.streams.input.destroy(new Error('read EIO'))
  }

  /** Resolves when `text` stands on the screen, behind what was last seen. */
  async sees(text: string): Promise<void> {
    for (;;) {
      const at = this.screen.indexOf(text, this.seen)
      if (at !== -1) {
        this.seen = at + text.length
        return
      }
      await new Promise<void>((resolve) => {
        this.whenChanged = resolve
      })
    }
  }
}

describe('repl: on a terminal', () => {
  test('the terminal closes: the shell exits cleanly', async () => {
    const person = new Person()
    await person.sees('cassio> ')
    person.hangUp()
    await person.done
  })

  test('commands: are answered, with their time, and the prompt comes back', async () => {
    const person = new Person()
    await person.sees('cassio> ')
    person.type('set ryan jiang\r')
    await person.sees('OK\n')
    await person.sees('(0ms)\n')
    await person.sees('cassio> ')
    person.type('consistency one\r')
    await person.sees('cassio ONE> ')
    person.type('quit\r')
    await person.done
  })

  test.each([
    ['Enter runs the newest match', '\u0012get\r', 'b'],
    ['again: an older match', '\u0012get\u0012\r', 'a'],
    ['no older match: the line stays', '\u0012get\u0012\u0012\r', 'a'],
    ['Backspace widens the search', '\u0012get ax\u007f\u007f\r', 'b'],
    ['the match can be edited', '\u0012t a\u0005x\r', 'ax'],
    ['Ctrl-G restores the typed line', 'get c\u0012t a\u0007\r', 'c'],
    ['Ctrl-C clears the line', `\u0012t a${CTRL_C}get d\r`, 'd'],
  ])('Ctrl-R: %s', async (_, keys, key) => {
    const person = new Person()
    await person.sees('cassio> ')
    const reads = jest.spyOn(person.client, 'getEntry')
    person.type('get a\rget b\rtiming off\r')
    await person.sees('off\ncassio> ')
    person.type(`${keys}quit\r`)
    await person.done
    expect(reads.mock.calls.map(([name]) => name)).toEqual(['a', 'b', key])
  })

  test('lines pasted together: are run one after the other', async () => {
    const person = new Person()
    person.type('set a 1\rget a\rquit\rget a\r')
    await person.done
    expect(person.screen).toContain('OK')
    expect(person.client.calls.map(([name]) => name)).toEqual(['set', 'getEntry'])
  })

  test.each(['shpo', 'shop;', 'my shop'])(
    'keyspace %s fails: the rest of a paste leaves the former keyspace alone, even if it is late',
    async (name) => {
      const person = new Person()
      person.type(`set a 1\rkeyspace ${name}\rdel a\r`)
      await person.sees('error')
      await person.sees('> ')
      person.type('del a\rkeyspace default\rget a\rquit\r')
      await person.done
      expect(person.client.stored.size).toBe(1)
      await person.sees('"1"')
    },
  )

  test('a line that was begun while a command ran: continues at its end', async () => {
    const person = new Person()
    person.type('set a 1\rset b ')
    await person.sees('OK\n')
    await person.sees('cassio> ')
    person.type('hello')
    person.type('\rquit\r')
    await person.done
    expect(person.client.stored.get(Buffer.from('b').toString('hex'))?.value).toBe('hello')
  })

  test('text pasted into the middle of a line: is inserted at the cursor', async () => {
    const person = new Person()
    for (const keys of ['set b <>', '\u0002', 'hello', '\rquit\r']) person.type(keys)
    await person.done
    expect(person.client.stored.get(Buffer.from('b').toString('hex'))?.value).toBe('<hello>')
  })

  test.each([
    ['into the middle of a line', ['set b "<>"', '\u0002\u0002', '\tx\ty\t'], '<\tx\ty\t>'],
    ['between words, before the cursor', ['v', '\u0001', 'set\tb\t1'], '1v'],
    ['at the end of a piece', ["set b 'x\t", 'y\rse\t', "z'"], 'x\ty\nse\tz'],
  ])('tabs pasted %s: are kept', async (_, pieces, value) => {
    const person = new Person()
    for (const keys of [...pieces, '\rquit\r']) person.type(keys)
    await person.done
    expect(person.client.stored.get(Buffer.from('b').toString('hex'))?.value).toBe(value)
  })

  test('a password on a later line of a command: is kept out of the history', async () => {
    const added = jest.spyOn(History.prototype, 'add')
    const person = new Person()
    person.type(`set a "CREATE ROLE ada WITH PASSWORD =\r'secret'"\rquit\r`)
    await person.done
    expect(added).toHaveBeenCalledWith(`'secret'"`, true)
    added.mockRestore()
  })

  test('Ctrl-C while a command runs: drops the unfinished end of a paste too', async () => {
    const person = new Person()
    person.client.isSilent = true
    person.type("get a\rset b 'x\ry' del old")
    await person.sees('del old')
    person.type(CTRL_C)
    await person.sees('CASSIO_ABORTED')
    await person.sees('cassio> ')
    person.type(`timing off\r${CTRL_D}`)
    await person.done
    expect(person.screen).toContain('off\n')
    expect(person.client.calls).toHaveLength(1)
  })

  test('Ctrl-D behind pasted lines: they are run, and a question is answered with no', async () => {
    const person = new Person()
    person.type(`set a 1\rset b 2\rdelete-all\rset c 3\r${CTRL_D}`)
    await person.done
    expect(person.client.stored.size).toBe(3)
  })

  test('Ctrl-D at a question: means no, and ends the shell', async () => {
    const person = new Person()
    person.type('set a 1\rdelete-all\r')
    await person.sees('Type yes to continue: ')
    person.type(CTRL_D)
    await person.done
    expect(person.client.stored.size).toBe(1)
  })

  test('back from Ctrl-Z: the shell reads on', async () => {
    const created = jest.spyOn(readline, 'createInterface')
    const person = new Person()
    // Readline does this when the process continues.
    created.mock.results[0]!.value.pause().emit('SIGCONT')
    created.mockRestore()
    person.type('exists a\rquit\r')
    await person.sees('false\n')
    await person.done
  })

  test('a value of several lines, such as JSON: continues until its quote is closed', async () => {
    const person = new Person()
    person.type(`set user --json '{\r"name": "Ada"\r}'\r`)
    await person.sees('"key":"user"')
    expect(person.client.stored.get(Buffer.from('user').toString('hex'))?.value).toEqual({
      name: 'Ada',
    })
    person.type("set msg it's\r")
    await person.sees("' is not closed, Ctrl-C cancels> ")
    person.type(CTRL_C)
    await person.sees('cassio> ')
    person.type('exists msg\r')
    await person.sees('false\n')
    person.type(CTRL_D)
    await person.done
  })

  test.each([
    ['set name Ada;', 'the last word ends with ; (character 13)'],
    ['get caf\ufffd', 'the terminal sent a character that is not UTF-8 (character 8)'],
  ])('%s: is refused as a likely mistake', async (line, message) => {
    const person = new Person()
    person.type(`${line}\r`)
    await person.sees(message)
    person.type(CTRL_D)
    await person.done
    expect(person.client.calls).toEqual([])
  })

  test('a confirmation: is answered at the prompt, and Ctrl-C means no', async () => {
    const person = new Person()
    person.type('set a 1\rdelete-all\r')
    await person.sees(
      'Delete 1 key, every key in the cluster of 127.0.0.1:9000? Type yes to continue: ',
    )
    person.type(CTRL_C)
    await person.sees('CASSIO_ABORTED')
    await person.sees('cassio> ')
    person.type('delete-all\r')
    await person.sees('Type yes to continue: ')
    person.type('yes\r')
    await person.sees('1 key deleted')
    person.type(CTRL_D)
    await person.done
    expect(person.client.stored.size).toBe(0)
  })

  test('Tab: completes', async () => {
    const person = new Person()
    for (const key of 'exis\tryan\r') person.type(key)
    await person.sees('exists ryan')
    await person.sees('false\n')
    person.type(CTRL_D)
    await person.done
  })

  test('Ctrl-C while a command runs: ends the command and drops the lines that wait', async () => {
    const person = new Person()
    person.client.isSilent = true
    person.type('get a\r')
    person.type('get b\r')
    await person.sees('get b')
    person.type(CTRL_C)
    await person.sees('CASSIO_ABORTED')
    await person.sees('cassio> ')
    expect(person.client.calls).toHaveLength(1)
    person.type(CTRL_D)
    await person.done
  })

  test('Ctrl-C at the prompt: drops what was typed, and on an empty line says how to leave', async () => {
    const person = new Person()
    person.type('set half')
    await person.sees('set half')
    person.type(CTRL_C)
    person.type('exists a\r')
    await person.sees('false\n')
    await person.sees('cassio> ')
    person.type(CTRL_C)
    await person.sees('type quit or press Ctrl-D to leave')
    await person.sees('cassio> ')
    person.type(CTRL_D)
    await person.done
    expect(person.client.calls.map(([name]) => name)).toEqual(['has'])
  })

  test('a notice: is shown, and what was typed so far stays', async () => {
    const person = new Person()
    person.type('exists ')
    await person.sees('exists ')
    person.notices.report('node 1 died')
    await person.sees('node 1 died\n')
    await person.sees('cassio> exists ')
    person.type('a\r')
    await person.sees('false\n')
    person.type(CTRL_D)
    await person.done
  })

  test('a signal from outside: ends the shell, and the running command with it', async () => {
    const person = new Person()
    person.client.isSilent = true
    person.type('get a\r')
    await person.sees('get a')
    person.stop.abort()
    await person.done
    await person.sees('CASSIO_ABORTED')
  })
})
