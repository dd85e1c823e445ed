/* An LD_PRELOAD library that makes system calls fail as they do on other file systems.

   VIK_FAILING_CALLS        which calls fail, and how: "posix_fallocate=EOPNOTSUPP pwrite=ENOSPC". Text after an @
                            limits a rule to paths that contain it: "pwrite@.log=ENOSPC".
   VIK_FAILING_CALLS_FILE   a file with more rules, which apply while it exists.

   "flock=NFS" is not an error: it takes a byte-range lock instead, which requires a writable file. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#define NFS -1

static const struct {
    const char *name;
    int code;
} errors[] = {{"EOPNOTSUPP", EOPNOTSUPP}, {"ENOSPC", ENOSPC}, {"EDQUOT", EDQUOT}, {"ENOLCK", ENOLCK},
              {"EBADF", EBADF},           {"EIO", EIO},       {"ENOSYS", ENOSYS}, {"EACCES", EACCES},
              {"NFS", NFS}};

static int code_of(const char *name, size_t length) {
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++)
        if (strlen(errors[i].name) == length && strncmp(errors[i].name, name, length) == 0) return errors[i].code;
    fprintf(stderr, "failing-calls: there is no error %.*s\n", (int)length, name);
    abort();
}

static int has_path(int descriptor, const char *text, size_t length) {
    char link[64], path[4096], wanted[256];
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    snprintf(wanted, sizeof wanted, "%.*s", (int)length, text);
    ssize_t count = readlink(link, path, sizeof path - 1);
    if (count < 0) return 0;
    path[count] = 0;
    return strstr(path, wanted) != NULL;
}

/* The error that `rules` specify for a call, or 0 if none. */
static int search(const char *rules, const char *call, int descriptor) {
    while (*(rules += strspn(rules, " \n")) != 0) {
        size_t length = strcspn(rules, " \n"), name = strcspn(rules, "@= \n"), file = strcspn(rules, "= \n");
        if (file == length) {
            fprintf(stderr, "failing-calls: expected call=error, not %.*s\n", (int)length, rules);
            abort();
        }
        if (name == strlen(call) && strncmp(rules, call, name) == 0
            && (file == name || has_path(descriptor, rules + name + 1, file - name - 1)))
            return code_of(rules + file + 1, length - file - 1);
        rules += length;
    }
    return 0;
}

static int failure(const char *call, int descriptor) {
    const char *always = getenv("VIK_FAILING_CALLS"), *path = getenv("VIK_FAILING_CALLS_FILE");
    int saved = errno, code = always == NULL ? 0 : search(always, call, descriptor);
    int file = path == NULL || code != 0 ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    if (file >= 0) {
        char rules[1024];
        ssize_t count = read(file, rules, sizeof rules - 1);
        close(file);
        rules[count < 0 ? 0 : count] = 0;
        code = search(rules, call, descriptor);
    }
    errno = saved;
    return code;
}

/* A call that returns -1 and sets errno. */
#define WRAP(type, name, parameters, arguments)                           \
    type name parameters {                                                \
        static type(*next) parameters;                                    \
        if (next == NULL) next = (type(*) parameters)dlsym(RTLD_NEXT, #name); \
        int code = failure(#name, descriptor);                            \
        if (code == 0) return next arguments;                             \
        errno = code;                                                     \
        return -1;                                                        \
    }

WRAP(ssize_t, write, (int descriptor, const void *bytes, size_t count), (descriptor, bytes, count))
WRAP(ssize_t, pwrite, (int descriptor, const void *bytes, size_t count, off_t place), (descriptor, bytes, count, place))
WRAP(ssize_t, pread, (int descriptor, void *bytes, size_t count, off_t place), (descriptor, bytes, count, place))
WRAP(int, fdatasync, (int descriptor), (descriptor))
WRAP(int, fsync, (int descriptor), (descriptor))

int posix_fallocate(int descriptor, off_t offset, off_t length) {
    static int (*next)(int, off_t, off_t);
    if (next == NULL) next = (int (*)(int, off_t, off_t))dlsym(RTLD_NEXT, "posix_fallocate");
    int code = failure("posix_fallocate", descriptor);
    return code != 0 ? code : next(descriptor, offset, length);
}

/* Only the byte-range locking commands can fail. */
int fcntl(int descriptor, int command, ...) {
    static int (*next)(int, int, ...);
    if (next == NULL) next = (int (*)(int, int, ...))dlsym(RTLD_NEXT, "fcntl");
    va_list rest;
    va_start(rest, command);
    void *argument = va_arg(rest, void *);
    va_end(rest);
    int locks = command == F_SETLK || command == F_SETLKW || command == F_OFD_SETLK || command == F_OFD_SETLKW;
    int code = locks ? failure("fcntl", descriptor) : 0;
    if (code == 0) return next(descriptor, command, argument);
    errno = code;
    return -1;
}

int flock(int descriptor, int operation) {
    static int (*next)(int, int);
    if (next == NULL) next = (int (*)(int, int))dlsym(RTLD_NEXT, "flock");
    int code = failure("flock", descriptor);
    if (code == 0) return next(descriptor, operation);
    if (code == NFS) {
        struct flock range = {.l_whence = SEEK_SET};
        range.l_type = operation & LOCK_EX ? F_WRLCK : operation & LOCK_SH ? F_RDLCK : F_UNLCK;
        return fcntl(descriptor, operation & LOCK_NB ? F_OFD_SETLK : F_OFD_SETLKW, &range);
    }
    errno = code;
    return -1;
}

/* Aliases for programs built with large file support. */
ssize_t pwrite64(int, const void *, size_t, off64_t) __attribute__((alias("pwrite")));
ssize_t pread64(int, void *, size_t, off64_t) __attribute__((alias("pread")));
int posix_fallocate64(int, off64_t, off64_t) __attribute__((alias("posix_fallocate")));
int fcntl64(int, int, ...) __attribute__((alias("fcntl")));
