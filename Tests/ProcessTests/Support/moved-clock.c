/* An LD_PRELOAD library that offsets the wall clock by the number of seconds in the file named by VIK_MOVED_CLOCK.
   The file can change at any time, just as an operator or a time service may set the clock. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const char *text = "0";

__attribute__((constructor)) static void find(void) {
    const char *path = getenv("VIK_MOVED_CLOCK");
    int file = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return;
    void *bytes = mmap(NULL, 32, PROT_READ, MAP_SHARED, file, 0);
    if (bytes != MAP_FAILED) text = bytes;
    close(file);
}

static time_t offset(void) { return atol(text); }

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*next)(clockid_t, struct timespec *);
    if (next == NULL) next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int code = next(clock, now);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += offset();
    return code;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec precise;
    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &precise) != 0) return -1;
    *now = (struct timeval){.tv_sec = precise.tv_sec, .tv_usec = precise.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result != NULL) *result = now.tv_sec;
    return now.tv_sec;
}

/* The kernel's clock is unchanged, so timed waits check their deadline against the offset clock every 100 ms. */
int pthread_cond_timedwait(
    pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex, const struct timespec *restrict until) {
    static int (*next)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
    /* x86 has an older function of this name too, which dlsym would find. */
    if (next == NULL) next = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
    if (next == NULL) next = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
    /* A condition variable may use the monotonic clock instead. */
    if (until->tv_sec < 1000000000) return next(condition, mutex, until);
    for (;;) {
        struct timespec now, rest = *until;
        clock_gettime(CLOCK_REALTIME, &now);
        int is_last = now.tv_sec + 1 > until->tv_sec;
        rest.tv_sec -= offset();
        if (!is_last) {
            now.tv_sec -= offset();
            now.tv_nsec += 100000000;
            if (now.tv_nsec >= 1000000000) now.tv_sec += 1, now.tv_nsec -= 1000000000;
            rest = now;
        }
        int code = next(condition, mutex, &rest);
        if (code != ETIMEDOUT || is_last) return code;
    }
}
