import { KeyedRandom } from '@cassiopeia/env'
import { IS_WINDOWS } from '../../../test/needs'
import { type Bucket, MemoryBucket } from '../src'

/** Windows allows neither `<` nor `*` in the name of a file. */
const PARTS = ['a', 'b c', 'ä+&<', "%2F'(*)", '=#;'].map((part) =>
  IS_WINDOWS ? part.replace(/[<*]/, '') : part,
)

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

async function* filledFolders(bucket: Bucket, where: string): AsyncIterable<string> {
  for await (const folder of bucket.folders(where)) {
    if ((await all(bucket.list(folder))).length > 0) yield folder
  }
}

/** Makes random calls, and compares each result with that of the model. */
export async function compareWithModel(
  bucket: Bucket,
  seed: number,
  calls: number,
  { listsEmptyFolders = false } = {},
): Promise<void> {
  const random = new KeyedRandom(seed, 'calls')
  const model = new MemoryBucket()
  const part = () => PARTS[random.below(PARTS.length)]!
  const folder = () => Array.from({ length: random.below(3) }, () => `${part()}/`).join('')
  const sorted = async (items: AsyncIterable<unknown>) =>
    (await all(items)).map((item) => JSON.stringify(item)).sort()
  for (let i = 0; i < calls; i += 1) {
    const known = [...model.objects.keys()]
    const isKnown = known.length > 0 && random.chance(0.6)
    const name = isKnown ? known[random.below(known.length)]! : `${folder()}${part()}.bin`
    const [bytes, where] = [random.bytes(random.below(50)), folder()]
    const range = { offset: random.below(60), length: random.below(60) }
    const choices: ((each: Bucket) => Promise<unknown>)[] = [
      (each) => each.put(name, bytes),
      (each) => each.put(name, bytes),
      (each) => each.put(name, bytes),
      (each) => each.get(name),
      (each) => each.get(name, { range }),
      (each) => each.delete(name),
      (each) => sorted(each.list(where)),
      (each) => sorted(listsEmptyFolders ? filledFolders(each, where) : each.folders(where)),
    ]
    const call = choices[random.below(choices.length)]!
    expect({ name, result: await call(bucket) }).toEqual({ name, result: await call(model) })
  }
}
