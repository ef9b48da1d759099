import type { RetryPolicy } from '@cassiopeia/env'

/**
 * Repeats a call as long as its errors may pass.
 * @param explained Converts an error before it is judged.
 */
export async function retried<Result>(
  retryPolicy: RetryPolicy,
  call: () => Promise<Result>,
  explained: (error: unknown) => unknown = (error) => error,
): Promise<Result> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      const result = await call()
      retryPolicy.succeeded()
      return result
    } catch (error) {
      await retryPolicy.afterFailure(explained(error), attempt)
    }
  }
}
