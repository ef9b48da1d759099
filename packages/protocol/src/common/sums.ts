export function sum(numbers: Iterable<number>): number {
  let total = 0
  for (const number of numbers) total += number
  return total
}

export function sumOf<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + numberOf(item), 0)
}

export function totalLength(buffers: readonly Uint8Array[]): number {
  return buffers.reduce((total, { length }) => total + length, 0)
}
