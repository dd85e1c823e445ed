#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/types.h>
#include <sys/vfs.h>

/* In glibc, but only declared under _GNU_SOURCE, which Swift's Glibc module does without. */
extern int sync_file_range(int descriptor, __off64_t offset, __off64_t count, unsigned int flags);
#define VIK_SYNC_FILE_RANGE_WAIT_BEFORE 1u
#define VIK_SYNC_FILE_RANGE_WRITE 2u

/* Tells the processor that this address will be read soon. */
static inline void vik_prefetch(const void *address) { __builtin_prefetch(address); }

/* Swift cannot call prctl, which is variadic. */
static inline int vik_become_subreaper(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL); }
static inline int vik_set_process_name(const char *name) { return prctl(PR_SET_NAME, name, 0UL, 0UL, 0UL); }
