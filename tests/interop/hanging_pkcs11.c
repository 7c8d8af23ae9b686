/* A PKCS#11 library that passes calls on to TARGET, and hangs like one whose network HSM is unreachable.
 *
 * While the file DIRECTORY/hang exists, C_GetSlotList hangs. While DIRECTORY/fail exists, it returns an error.
 * C_Finalize hangs in both cases. A call that hangs creates DIRECTORY/hanging.
 */
#define _DEFAULT_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <unistd.h>

enum { FINALIZE = 1, GET_SLOT_LIST = 4, FUNCTIONS = 68, DEVICE_ERROR = 0x30 };
typedef unsigned long (*function)(void *, void *, void *);
struct function_list { unsigned char version[2]; function functions[FUNCTIONS]; };
static struct function_list *target, own;

static int exists(const char *path) { return access(path, F_OK) == 0; }

static void hang_while(const char *path) {
    if (exists(path)) close(creat(DIRECTORY "/hanging", 0600));
    while (exists(path)) usleep(50000);
}

static unsigned long finalize(void *reserved, void *second, void *third) {
    static const unsigned long not_initialized = 0x190;
    unsigned char info[256];
    if (target->functions[2](info, 0, 0) == not_initialized) return not_initialized; /* C_GetInfo */
    hang_while(DIRECTORY "/hang");
    hang_while(DIRECTORY "/fail");
    return target->functions[FINALIZE](reserved, second, third);
}

static unsigned long get_slot_list(void *present, void *slots, void *count) {
    hang_while(DIRECTORY "/hang");
    return exists(DIRECTORY "/fail") ? DEVICE_ERROR : target->functions[GET_SLOT_LIST](present, slots, count);
}

unsigned long C_GetFunctionList(struct function_list **list) {
    ((function)dlsym(dlopen(TARGET, RTLD_NOW), "C_GetFunctionList"))(&target, 0, 0);
    own = *target;
    own.functions[FINALIZE] = finalize;
    own.functions[GET_SLOT_LIST] = get_slot_list;
    *list = &own;
    return 0;
}
