/* An LD_PRELOAD library that models a disk with a deep queue and no page cache: while the file named by VIK_SLOW_READS
   exists, each read of a file takes a millisecond, and one that must not wait fails. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static ssize_t (*system_pread)(int, void *, size_t, off_t);
static ssize_t (*system_preadv2)(int, const struct iovec *, int, off_t, int);
static const char *trigger;

__attribute__((constructor)) static void find(void) {
    system_pread = dlsym(RTLD_NEXT, "pread");
    system_preadv2 = dlsym(RTLD_NEXT, "preadv2");
    trigger = getenv("VIK_SLOW_READS");
}

static int is_slow(void) { return trigger != NULL && access(trigger, F_OK) == 0; }

ssize_t pread(int descriptor, void *buffer, size_t count, off_t offset) {
    if (is_slow()) nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    return system_pread(descriptor, buffer, count, offset);
}

ssize_t preadv2(int descriptor, const struct iovec *parts, int count, off_t offset, int flags) {
    if (!is_slow()) return system_preadv2(descriptor, parts, count, offset, flags);
    errno = EAGAIN;
    return -1;
}
