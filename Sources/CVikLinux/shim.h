#include <fcntl.h>
#include <malloc.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/vfs.h>

/* In glibc, but only declared under _GNU_SOURCE, which Swift's Glibc module does without. */
extern int sync_file_range(int descriptor, __off64_t offset, __off64_t count, unsigned int flags);
#define VIK_SYNC_FILE_RANGE_WAIT_BEFORE 1u
#define VIK_SYNC_FILE_RANGE_WRITE 2u
extern int fallocate(int descriptor, int mode, __off_t offset, __off_t count);
#define VIK_FALLOC_PUNCH_HOLE_KEEP_SIZE 3
extern ssize_t preadv2(int descriptor, const struct iovec *parts, int count, __off_t offset, int flags);
extern int sched_getaffinity(pid_t process, size_t size, cpu_set_t *cores);

/* Like pread, but with RWF_NOWAIT: it returns only what is in the page cache. */
static inline ssize_t vik_read_cached(int descriptor, void *buffer, size_t count, __off_t offset) {
    return preadv2(descriptor, &(struct iovec){buffer, count}, 1, offset, 8);
}

/* Turns O_DIRECT on or off, whose value depends on the architecture. */
static inline int vik_set_direct_io(int descriptor, int is_on) {
    return fcntl(descriptor, F_SETFL, is_on ? __O_DIRECT : 0);
}

/* The number of cores that this thread may run on; 0 if it is unknown. */
static inline int vik_allowed_cores(void) {
    cpu_set_t cores;
    return sched_getaffinity(0, sizeof cores, &cores) == 0 ? __sched_cpucount(sizeof cores, &cores) : 0;
}

/* Tells the processor that this address will be read soon. */
static inline void vik_prefetch(const void *address) { __builtin_prefetch(address); }

/* Swift cannot call prctl, which is variadic. */
static inline int vik_become_subreaper(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL); }
static inline int vik_set_process_name(const char *name) { return prctl(PR_SET_NAME, name, 0UL, 0UL, 0UL); }
