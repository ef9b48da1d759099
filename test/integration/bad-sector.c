// Preload this library to make one sector unreadable. BAD_SECTOR names a file that holds an inode
// number and an offset. While that file exists, each read that touches the sector fails with EIO.
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(int descriptor, off64_t from, size_t bytes) {
  struct stat64 file;
  if (fstat64(descriptor, &file) != 0 || !S_ISREG(file.st_mode)) return 0;
  FILE *plan = fopen(getenv("BAD_SECTOR"), "r");
  if (plan == NULL) return 0;
  unsigned long long inode;
  long long at;
  int is_listed = fscanf(plan, "%llu %lld", &inode, &at) == 2 && inode == file.st_ino;
  fclose(plan);
  if (!is_listed) return 0;
  if (from < 0) from = lseek64(descriptor, 0, SEEK_CUR);
  if (from >= at + 512 || from + (off64_t)bytes <= at) return 0;
  errno = EIO;
  return 1;
}

ssize_t read(int descriptor, void *target, size_t bytes) {
  return fails(descriptor, -1, bytes) ? -1 : syscall(SYS_read, descriptor, target, bytes);
}

ssize_t pread64(int descriptor, void *target, size_t bytes, off64_t from) {
  if (fails(descriptor, from, bytes)) return -1;
  return syscall(SYS_pread64, descriptor, target, bytes, from);
}
