import Glibc
import Testing
import VikTestSupport

/// A preloaded library that simulates a system that lacks IPv6, refuses some connections, limits threads or has its
/// clock set back.
final class OddSystem: Sendable {
    private static let source = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <pthread.h>
        #include <stdlib.h>
        #include <sys/socket.h>
        #include <sys/stat.h>
        #include <time.h>
        #include <unistd.h>

        int socket(int family, int type, int protocol) {
            if (family == AF_INET6 && getenv("VIK_WITHOUT_IPV6")) {
                errno = EAFNOSUPPORT;
                return -1;
            }
            return ((int (*)(int, int, int))dlsym(RTLD_NEXT, "socket"))(family, type, protocol);
        }

        /* Refuses every other connection, starting with the first. */
        int accept4(int descriptor, struct sockaddr *address, socklen_t *length, int flags) {
            static int accepted;
            int connection = ((int (*)(int, struct sockaddr *, socklen_t *, int))dlsym(RTLD_NEXT, "accept4"))(
                descriptor, address, length, flags);
            if (connection < 0 || !getenv("VIK_ACCEPT_ERROR")) return connection;
            if (__atomic_fetch_add(&accepted, 1, __ATOMIC_SEQ_CST) % 2) return connection;
            close(connection);
            errno = atoi(getenv("VIK_ACCEPT_ERROR"));
            return -1;
        }

        /* Like RLIMIT_NPROC, which does not apply to root. The limit is the size of the file, once it exists. */
        int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *value) {
            struct stat limit, tasks;
            const char *path = getenv("VIK_THREAD_LIMIT");
            if (path && !stat(path, &limit) && !stat("/proc/self/task", &tasks) && tasks.st_nlink - 2 >= limit.st_size)
                return EAGAIN;
            return ((int (*)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *))dlsym(
                RTLD_NEXT, "pthread_create"))(thread, attributes, run, value);
        }

        /* Reports a time one hour ahead of the clock that the kernel uses for waits, as if the clock were set back
           at the start of each wait. */
        int clock_gettime(clockid_t clock, struct timespec *now) {
            static int (*next)(clockid_t, struct timespec *);
            if (!next) next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
            int code = next(clock, now);
            if (clock == CLOCK_REALTIME && getenv("VIK_CLOCK_SET_BACK")) now->tv_sec += 3600;
            return code;
        }
        """

    let directory = TemporaryDirectory()

    init() throws {
        TextFile.write(Self.source, to: directory.path + "/odd.c")
        let compile = "$(command -v clang || echo cc) -shared -fPIC -o odd.so odd.c -ldl"
        let run = try Finished("/bin/sh", ["-c", "cd '\(directory.path)' && \(compile)"])
        try #require(run.exit == .code(0), "\(run.errors)")
    }

    /// The command prefix for a node on this system.
    ///
    /// - Parameter variable: selects the behaviour, such as `VIK_WITHOUT_IPV6=1`.
    func prefix(_ variable: String) -> [String] {
        ["/usr/bin/env", "LD_PRELOAD=\(directory.path)/odd.so", variable]
    }
}
