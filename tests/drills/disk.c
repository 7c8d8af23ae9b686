/* Slows down the syncs of the process that it is loaded into (LD_PRELOAD): fsync, fdatasync and writes to O_DSYNC files.
 * The file named by DRILL_DISK holds the delay in milliseconds, as one int64 in the machine's byte order. It is mapped,
 * so that a change also applies to the syncs in flight. Instead, -1 fails writes to the audit spool with ENOSPC, and -2
 * those to a file named audit.log. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const int64_t none;
static const volatile int64_t *delay = &none;

__attribute__((constructor)) static void map_delay(void) {
  const char *path = getenv("DRILL_DISK");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0)
    return;
  void *mapping = mmap(nullptr, sizeof none, PROT_READ, MAP_SHARED, file, 0);
  if (mapping != MAP_FAILED)
    delay = mapping;
  close(file);
}

static int64_t read_milliseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void wait_for_disk(void) {
  const struct timespec step = {0, 10 * 1000 * 1000};
  for (int64_t start = read_milliseconds(); read_milliseconds() - start < *delay;)
    nanosleep(&step, nullptr);
}

static void wait_if_synchronous(int file) {
  int flags = *delay ? fcntl(file, F_GETFL) : -1;
  if (flags >= 0 && (flags & O_DSYNC))
    wait_for_disk();
}

static int is_full(int file) {
  char link[32], path[4096] = "";
  int64_t mode = *delay;
  if (mode >= 0)
    return 0;
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, mode == -1 ? "/audit/" : "/audit.log"))
    return 0;
  errno = ENOSPC;
  return 1;
}

int fsync(int file) {
  wait_for_disk();
  return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
  wait_for_disk();
  return syscall(SYS_fdatasync, file);
}

ssize_t write(int file, const void *data, size_t size) {
  wait_if_synchronous(file);
  return is_full(file) ? -1 : syscall(SYS_write, file, data, size);
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t offset) {
  wait_if_synchronous(file);
  return is_full(file) ? -1 : syscall(SYS_pwrite64, file, data, size, offset);
}
