/* Makes the process that it is loaded into (LD_PRELOAD) connect from the loopback address in DRILL_SOURCE, so that a
 * relay can tell the nodes apart without network namespaces. */
#define _DEFAULT_SOURCE
#include <arpa/inet.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int connect(int file, const struct sockaddr *target, socklen_t size) {
  const char *host = getenv("DRILL_SOURCE");
  struct sockaddr_in source = {.sin_family = AF_INET};
  if (host && target->sa_family == AF_INET && inet_pton(AF_INET, host, &source.sin_addr) == 1)
    bind(file, (const struct sockaddr *)&source, sizeof source);
  return syscall(SYS_connect, file, target, size);
}
