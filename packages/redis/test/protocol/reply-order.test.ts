import { KeyedRandom } from '@cassiopeia/env'
import { EVERY_KEY, IN_FLIGHT_MAX, ReplyOrder } from '../../src/protocol/reply-order'

describe('reply order', () => {
  test('reply order: random requests and answers: in order, one at a time for a key', () => {
    for (let seed = 0; seed < 200; seed += 1) {
      const random = new KeyedRandom(seed, 'order')
      const order = new ReplyOrder()
      /** Every request so far, by its key, and those without an answer. */
      const asked: number[] = []
      const underWay = new Set<number>()
      const sent: number[] = []
      const slots: number[] = []
      const keys = random.chance(0.5) ? 4 : 1_000
      const busyness = 0.1 + random.unit() * 0.8
      for (let step = 0; step < 1_500 || underWay.size > 0; step += 1) {
        const open = [...underWay]
        const isBusy = step < 1_500 && random.unit() < busyness
        if (isBusy || open.length === 0) {
          const key = random.chance(0.05) ? EVERY_KEY : random.below(keys)
          const isFree = open.every((i) => ![key, EVERY_KEY].includes(asked[i]!))
          // Answers that wait for an earlier one keep their place, too.
          const waiting = asked.length - sent.length
          const expected = waiting === 0 || (isFree && key !== EVERY_KEY && waiting < IN_FLIGHT_MAX)
          if (order.admits(key) !== expected) throw new Error(`seed ${seed}, step ${step}: ${key}`)
          if (!expected) continue
          const slot = order.slotOf(order.begin(key, 10))
          expect(slots.includes(slot, sent.length)).toBe(false)
          if (waiting === 0) expect(slot).toBe(0)
          slots.push(slot)
          underWay.add(asked.length)
          asked.push(key)
        } else {
          const number = open[random.below(open.length)]!
          underWay.delete(number)
          expect(order.slotOf(number)).toBe(slots[number])
          if (number !== order.head) order.park(number, Buffer.from(String(number)))
          else {
            sent.push(number)
            while (order.pass()) sent.push(Number(order.takeParked()))
          }
        }
      }
      expect(sent).toEqual(asked.map((_, i) => i))
      expect([order.head, order.bytes]).toEqual([order.tail, 0])
    }
  })
})
