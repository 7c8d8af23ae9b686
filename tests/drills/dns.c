/* Delays each lookup of "localhost" in the process that it is loaded into (LD_PRELOAD), while the file named by
 * DRILL_SLOW_DNS exists. Five seconds is the resolver's timeout for a silent name server. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
  typeof(getaddrinfo) *resolve = dlsym(RTLD_NEXT, "getaddrinfo");
  const char *path = getenv("DRILL_SLOW_DNS");
  bool is_numeric = hints && (hints->ai_flags & AI_NUMERICHOST);
  if (path && host && !is_numeric && !strcmp(host, "localhost") && !access(path, F_OK))
    sleep(5);
  return resolve(host, service, hints, result);
}
