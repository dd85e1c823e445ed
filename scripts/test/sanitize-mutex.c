/* Loaded with LD_PRELOAD under the thread sanitizer, which recognizes locks by atomic accesses in instrumented code.
   The uncontended path of `Synchronization.Mutex` is instrumented, but the contended path is inside the standard
   library, so every handover from one thread to the next would be reported as a race. These functions wrap the
   library's and report each acquire and release to the sanitizer. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context)) void *

/* Defined in the test process, but not in the tools that start it. */
__attribute__((weak)) void __tsan_acquire(void *address);
__attribute__((weak)) void __tsan_release(void *address);

#define LOCK_SLOW "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK_SLOW "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK_SLOW "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

METHOD void lock_slow(uint32_t thread, SELF mutex) __asm__(LOCK_SLOW);
METHOD bool try_lock_slow(SELF mutex) __asm__(TRY_LOCK_SLOW);
METHOD void unlock_slow(SELF mutex) __asm__(UNLOCK_SLOW);

METHOD void lock_slow(uint32_t thread, SELF mutex) {
    METHOD void (*library)(uint32_t, SELF) = dlsym(RTLD_NEXT, LOCK_SLOW);
    library(thread, mutex);
    if (__tsan_acquire != NULL) __tsan_acquire(mutex);
}

METHOD bool try_lock_slow(SELF mutex) {
    METHOD bool (*library)(SELF) = dlsym(RTLD_NEXT, TRY_LOCK_SLOW);
    bool locked = library(mutex);
    if (locked && __tsan_acquire != NULL) __tsan_acquire(mutex);
    return locked;
}

METHOD void unlock_slow(SELF mutex) {
    METHOD void (*library)(SELF) = dlsym(RTLD_NEXT, UNLOCK_SLOW);
    if (__tsan_release != NULL) __tsan_release(mutex);
    library(mutex);
}
