import type { Timers } from '@cassiopeia/env'
import { BudgetMeters } from '../../base/common/budget-meters'
import { type MemoryPlan, optionToRaise } from '../../base/common/memory-plan'
import { ClientBudget } from '../../base/transport/client-budget'
import { InputBudget } from '../../base/transport/input-budget'

/**
 * Limits on the memory that a node holds for its clients. Unread answers are not counted here. The
 * budgets are separate, so that memory held for days, as for subscriptions, cannot block requests.
 *
 * @see docs/reference/limits.md
 */
export interface ClientBudgets {
  /** Large Redis requests and SDK frames, counted from their first bytes on. */
  readonly input: InputBudget
  /** The decoded parameters of the SDK's calls in flight. */
  readonly calls: ClientBudget
  /** The state of Redis connections. */
  readonly redis: ClientBudget
  /** Reports the use of these budgets, and of all others of the node. */
  readonly meters: BudgetMeters
}

export function clientBudgets(plan: MemoryPlan, timers: Timers): ClientBudgets {
  const { input, calls, redisState } = plan.limits
  return {
    meters: new BudgetMeters(plan),
    input: new InputBudget(input, timers, optionToRaise(plan, 'input', 'operationBytesMax')),
    calls: new ClientBudget(
      calls,
      'calls in flight',
      optionToRaise(plan, 'calls', 'operationBytesMax'),
    ),
    redis: new ClientBudget(
      redisState,
      'transactions, subscriptions and blocked commands',
      optionToRaise(plan, 'redisState', 'memoryBytesMax'),
    ),
  }
}
