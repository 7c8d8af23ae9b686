/* Delays fsync and fdatasync in the process that loads it (LD_PRELOAD) while the file $HOLD_FSYNC exists. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_when_allowed(long call, int fd) {
  const char *file = getenv("HOLD_FSYNC");
  while (file && access(file, F_OK) == 0) usleep(1000);
  return (int)syscall(call, fd);
}

int fsync(int fd) { return sync_when_allowed(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_when_allowed(SYS_fdatasync, fd); }
