/* An LD_PRELOAD library that models bad disks. A fault lasts while its file exists in the directory VIK_FAULTS:

   PID-THREAD   reads, writes and syncs hang in the threads of that process that have that name
   PID-slow     the process reads from a disk that does 100 reads a second, in order and without a page cache. Each
                read appends a byte to the file, so its size is their number.

   For these, the size of the file is the parameter:

   PID-write-rate   the disk writes that many bytes a second, in order and without a page cache
   PID-read-delay   each read takes that many microseconds, however many run at once, and one that must not wait fails
   PID-sync-delay   each fdatasync takes that many microseconds */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define READ_NANOSECONDS 10000000LL
#define SECOND 1000000000LL

static ssize_t (*system_pread)(int, void *, size_t, off_t);
static ssize_t (*system_pwrite)(int, const void *, size_t, off_t);
static ssize_t (*system_preadv2)(int, const struct iovec *, int, off_t, int);
static int (*system_fdatasync)(int);
static const char *directory;
static pthread_mutex_t queue = PTHREAD_MUTEX_INITIALIZER;
static long long idle_at;

__attribute__((constructor)) static void find(void) {
    system_pread = dlsym(RTLD_NEXT, "pread");
    system_pwrite = dlsym(RTLD_NEXT, "pwrite");
    system_preadv2 = dlsym(RTLD_NEXT, "preadv2");
    system_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    directory = getenv("VIK_FAULTS");
}

/* Returns a descriptor, or -1 if the fault is off. */
static int open_fault(const char *name) {
    char path[4096];
    if (directory == NULL) return -1;
    snprintf(path, sizeof path, "%s/%d-%s", directory, getpid(), name);
    return open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
}

static int has_fault(const char *name) {
    int descriptor = open_fault(name);
    return descriptor >= 0 && close(descriptor) == 0;
}

/* Returns 0 if the fault is off. */
static long long parameter(const char *name) {
    int descriptor = open_fault(name);
    if (descriptor < 0) return 0;
    struct stat status;
    if (fstat(descriptor, &status) < 0) abort();
    close(descriptor);
    return status.st_size;
}

static void delay(const char *name) {
    long long nanoseconds = parameter(name) * 1000;
    if (nanoseconds > 0) nanosleep(&(struct timespec){nanoseconds / SECOND, nanoseconds % SECOND}, NULL);
}

static void hang(void) {
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    while (has_fault(thread)) nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
}

/* Waits until the disk has done all earlier work, and then this much more. */
static void occupy_disk(long long nanoseconds) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long long start = now.tv_sec * SECOND + now.tv_nsec;
    pthread_mutex_lock(&queue);
    long long end = idle_at = (idle_at > start ? idle_at : start) + nanoseconds;
    pthread_mutex_unlock(&queue);
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){end / SECOND, end % SECOND}, NULL);
}

static void wait_for_turn(void) {
    int counter = open_fault("slow");
    if (counter < 0) return;
    occupy_disk(READ_NANOSECONDS);
    if (write(counter, ".", 1) < 0) abort();
    close(counter);
}

ssize_t pread(int descriptor, void *buffer, size_t count, off_t offset) {
    hang();
    wait_for_turn();
    delay("read-delay");
    return system_pread(descriptor, buffer, count, offset);
}

ssize_t preadv2(int descriptor, const struct iovec *parts, int count, off_t offset, int flags) {
    hang();
    int must_wait = has_fault("slow") || has_fault("vikdb-disk") || has_fault("read-delay");
    if (!must_wait) return system_preadv2(descriptor, parts, count, offset, flags);
    errno = EAGAIN;
    return -1;
}

ssize_t pwrite(int descriptor, const void *buffer, size_t count, off_t offset) {
    hang();
    long long rate = parameter("write-rate");
    if (rate > 0) occupy_disk((long long)count * SECOND / rate);
    return system_pwrite(descriptor, buffer, count, offset);
}

int fdatasync(int descriptor) {
    hang();
    delay("sync-delay");
    return system_fdatasync(descriptor);
}
