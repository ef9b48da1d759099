/** Loaded first by each process of Node under `as-macos.sh`. */
const { getHeapStatistics } = require('node:v8')

Object.defineProperty(process, 'platform', { value: 'darwin' })

// Node for Linux reads these figures from /proc, which is hidden. Node for macOS does not need it.
process.memoryUsage = () => {
  const { total_heap_size, used_heap_size, external_memory } = getHeapStatistics()
  return {
    rss: process.memoryUsage.rss(),
    heapTotal: total_heap_size,
    heapUsed: used_heap_size,
    external: external_memory,
    arrayBuffers: 0,
  }
}
process.memoryUsage.rss = () => process.resourceUsage().maxRSS * 1024
