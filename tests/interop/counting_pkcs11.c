/* A PKCS#11 library that passes calls on to TARGET, and appends one byte to the file FAILURES for each rejected PIN.
 *
 * A login takes 50 ms, as with a network HSM, so that the logins of several processes overlap.
 */
#define _DEFAULT_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <unistd.h>

enum { LOGIN = 18, FUNCTIONS = 68, PIN_INCORRECT = 0xa0 };
typedef unsigned long (*function)(void *, void *, void *, void *);
struct function_list { unsigned char version[2]; function functions[FUNCTIONS]; };
static struct function_list *target, own;

static unsigned long login(void *session, void *user_type, void *pin, void *length) {
    usleep(50000);
    unsigned long result = target->functions[LOGIN](session, user_type, pin, length);
    if (result == PIN_INCORRECT) {
        int file = open(FAILURES, O_WRONLY | O_APPEND);
        write(file, "x", 1);
        close(file);
    }
    return result;
}

unsigned long C_GetFunctionList(struct function_list **list) {
    ((function)dlsym(dlopen(TARGET, RTLD_NOW), "C_GetFunctionList"))(&target, 0, 0, 0);
    own = *target;
    own.functions[LOGIN] = login;
    *list = &own;
    return 0;
}
