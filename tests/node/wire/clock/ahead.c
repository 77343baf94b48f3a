// Preloaded into a broker: its wall clock is ahead by the seconds that the file $CLOCK_AHEAD holds (a 64-bit integer of
// this machine), as after a step by NTP. The monotonic clock and the timers of the kernel go on as they are.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

typedef int (*clock_gettime_function)(clockid_t, struct timespec *);

static const volatile int64_t *seconds_ahead;

__attribute__((constructor)) static void map_seconds(void) {
  const char *path = getenv("CLOCK_AHEAD");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0) return;
  void *mapped = mmap(nullptr, sizeof *seconds_ahead, PROT_READ, MAP_SHARED, file, 0);
  if (mapped != MAP_FAILED) seconds_ahead = mapped;
  close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  static clock_gettime_function next;
  if (!next) next = (clock_gettime_function)dlsym(RTLD_NEXT, "clock_gettime");
  int result = next(clock, time);
  if (result == 0 && clock == CLOCK_REALTIME && seconds_ahead) time->tv_sec += *seconds_ahead;
  return result;
}
