/* An LD_PRELOAD library that delays fdatasync by two seconds while the file named by VIK_SLOW_DISK exists. If the file
   is not empty, fdatasync blocks until it is removed. VIK_SYNC_MILLISECONDS, below 1000, delays every fdatasync. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static int (*system_fdatasync)(int);

__attribute__((constructor)) static void find(void) {
    system_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
}

static void pause_for(struct timespec rest) {
    while (nanosleep(&rest, &rest) != 0) continue;
}

int fdatasync(int descriptor) {
    const char *delay = getenv("VIK_SYNC_MILLISECONDS");
    if (delay != NULL) pause_for((struct timespec){.tv_nsec = atol(delay) * 1000000});
    const char *path = getenv("VIK_SLOW_DISK");
    struct stat file;
    if (path != NULL && stat(path, &file) == 0) {
        if (file.st_size == 0) pause_for((struct timespec){.tv_sec = 2});
        while (stat(path, &file) == 0 && file.st_size > 0) pause_for((struct timespec){.tv_nsec = 10000000});
    }
    return system_fdatasync(descriptor);
}
