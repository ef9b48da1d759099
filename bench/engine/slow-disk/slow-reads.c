// An LD_PRELOAD library: each read of a table waits for READ_DELAY_MS, and comes from the device.
// Each one appends a letter to the file that READS names: L for the event loop, T for a thread.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_table(int file) {
  char descriptor[32], path[4096] = {0};
  snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
  return readlink(descriptor, path, sizeof path - 1) > 0 && strstr(path, "/tables/") != NULL;
}

static void count_read(void) {
  int file = open(getenv("READS"), O_WRONLY | O_APPEND);
  if (write(file, syscall(SYS_gettid) == getpid() ? "L" : "T", 1) != 1) abort();
  close(file);
}

ssize_t pread64(int file, void *target, size_t bytes, off64_t offset) {
  if (is_table(file)) {
    count_read();
    long ms = atol(getenv("READ_DELAY_MS"));
    nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL);
    posix_fadvise(file, 0, 0, POSIX_FADV_RANDOM);
    posix_fadvise(file, offset - offset % 4096, bytes + 2 * 4096, POSIX_FADV_DONTNEED);
  }
  return syscall(SYS_pread64, file, target, bytes, offset);
}
