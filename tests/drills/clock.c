/* Moves the clocks of the process that it is loaded into (LD_PRELOAD) by as many seconds as a file says, which is mapped
 * so that a change counts at once. The file is named by DRILL_CLOCK and holds one int64 in the machine's byte order for
 * the wall clock, and may hold a second one for the monotonic clock, by which programs know how long something took. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const int64_t none[2];
static const volatile int64_t *offsets = none;
static int (*real_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void begin(void) {
  real_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
  const char *path = getenv("DRILL_CLOCK");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0)
    return;
  void *found = mmap(nullptr, sizeof none, PROT_READ, MAP_SHARED, file, 0);
  if (found != MAP_FAILED)
    offsets = found;
  close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  if (real_gettime == nullptr)
    begin();
  int status = real_gettime(clock, now);
  if (status == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
    now->tv_sec += offsets[0];
  if (status == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME))
    now->tv_sec += offsets[1];
  return status;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  (void)zone;
  struct timespec found;
  int status = clock_gettime(CLOCK_REALTIME, &found);
  now->tv_sec = found.tv_sec;
  now->tv_usec = found.tv_nsec / 1000;
  return status;
}

time_t time(time_t *now) {
  struct timespec found;
  clock_gettime(CLOCK_REALTIME, &found);
  if (now != nullptr)
    *now = found.tv_sec;
  return found.tv_sec;
}

/* Who waits until a moment of the moved clock waits until that of the machine's. Condition variables do not say which
 * clock theirs is: Python's is the monotonic one. */
static struct timespec machine_time(clockid_t clock, const struct timespec *until) {
  struct timespec at = *until;
  if (clock == CLOCK_REALTIME)
    at.tv_sec -= offsets[0];
  else if (clock == CLOCK_MONOTONIC)
    at.tv_sec -= offsets[1];
  return at;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *until, struct timespec *left) {
  static int (*real)(clockid_t, int, const struct timespec *, struct timespec *);
  if (real == nullptr)
    real = (int (*)(clockid_t, int, const struct timespec *, struct timespec *))dlsym(RTLD_NEXT, "clock_nanosleep");
  struct timespec at = machine_time(flags & TIMER_ABSTIME ? clock : -1, until);
  return real(clock, flags, &at, left);
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *until) {
  static int (*real)(sem_t *, clockid_t, const struct timespec *);
  if (real == nullptr)
    real = (int (*)(sem_t *, clockid_t, const struct timespec *))dlsym(RTLD_NEXT, "sem_clockwait");
  struct timespec at = machine_time(clock, until);
  return real(semaphore, clock, &at);
}

int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict until) {
  return sem_clockwait(semaphore, CLOCK_REALTIME, until);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *until) {
  static int (*real)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
  if (real == nullptr)
    real = (int (*)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *))dlsym(RTLD_NEXT, "pthread_cond_timedwait");
  struct timespec at = machine_time(CLOCK_MONOTONIC, until);
  return real(condition, mutex, &at);
}
