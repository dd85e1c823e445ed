/* A lower bound on one client's commit latency on this machine: only the work that three nodes cannot avoid.
 *
 *     cc -O2 -pthread -o floor scripts/measure/floor.c && ./floor [DIRECTORY] [COMMITS]
 *
 * One client. A leader sends a record to two followers over TCP on 127.0.0.1, and meanwhile writes it and calls
 * fdatasync. Each follower writes, calls fdatasync and replies. A commit needs the first reply and the leader's
 * own sync. Every thread blocks in its system calls, and threads wake each other only through TCP.
 */
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { FOLLOWERS = 2, RECORD = 320, WARMUP = 500, FILE_BYTES = 64 << 20 };

static const char *directory = "/tmp";

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

/* A private file whose blocks are written in advance, like a log segment's. */
static int open_log(void) {
    char path[4096];
    snprintf(path, sizeof path, "%s/vik-floor-XXXXXX", directory);
    int file = mkstemp(path);
    if (file < 0) err(1, "%s", path);
    unlink(path);
    static char zeros[1 << 20];
    for (int written = 0; written < FILE_BYTES; written += sizeof zeros)
        if (write(file, zeros, sizeof zeros) != sizeof zeros) err(1, "write to %s", directory);
    if (fsync(file) != 0) err(1, "fsync in %s", directory);
    return file;
}

static void store(int file, const char *record, int64_t number) {
    if (pwrite(file, record, RECORD, number * RECORD % (FILE_BYTES - RECORD)) != RECORD) err(1, "pwrite");
    if (fdatasync(file) != 0) err(1, "fdatasync");
}

struct follower {
    int leader, file;
    pthread_t thread;
};

static void *follow(void *argument) {
    struct follower *self = argument;
    char record[RECORD];
    for (int64_t number = 0; recv(self->leader, record, RECORD, MSG_WAITALL) == RECORD; number++) {
        store(self->file, record, number);
        if (send(self->leader, &number, sizeof number, MSG_NOSIGNAL) != sizeof number) break;
    }
    return NULL;
}

/* Starts a follower, and returns the leader's end of the connection. */
static int start_follower(struct follower *follower, int listener, const struct sockaddr_in *address) {
    int one = 1, dialled = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(dialled, (const struct sockaddr *)address, sizeof *address) != 0) err(1, "connect");
    int accepted = accept(listener, NULL, NULL);
    if (accepted < 0) err(1, "accept");
    follower->leader = accepted;
    follower->file = open_log();
    setsockopt(dialled, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    setsockopt(accepted, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (pthread_create(&follower->thread, NULL, follow, follower) != 0) errx(1, "cannot create a thread");
    return dialled;
}

/* Waits until a follower has stored record `number`. Replies for earlier records may arrive first. */
static void await_answer(const int sockets[FOLLOWERS], int64_t number) {
    for (int is_committed = 0; !is_committed;) {
        struct pollfd ready[FOLLOWERS];
        for (int i = 0; i < FOLLOWERS; i++) ready[i] = (struct pollfd){.fd = sockets[i], .events = POLLIN};
        if (poll(ready, FOLLOWERS, -1) < 0) err(1, "poll");
        for (int i = 0; i < FOLLOWERS; i++) {
            int64_t answer;
            if (!ready[i].revents) continue;
            if (recv(sockets[i], &answer, sizeof answer, MSG_WAITALL) != sizeof answer) errx(1, "a follower exited");
            is_committed |= answer == number;
        }
    }
}

static int compare(const void *a, const void *b) {
    int64_t left = *(const int64_t *)a, right = *(const int64_t *)b;
    return left < right ? -1 : left > right;
}

static double cpu_us(void) {
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e6 + usage.ru_utime.tv_usec + usage.ru_stime.tv_usec;
}

int main(int count, char **arguments) {
    if (count > 1) directory = arguments[1];
    int commits = count > 2 ? atoi(arguments[2]) : 5000;
    if (commits < 1) errx(64, "usage: floor [DIRECTORY] [COMMITS]");
    int64_t *times = calloc(commits, sizeof *times);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (!times || bind(listener, (struct sockaddr *)&address, length) != 0 || listen(listener, FOLLOWERS) != 0 ||
        getsockname(listener, (struct sockaddr *)&address, &length) != 0)
        err(1, "listen");

    int sockets[FOLLOWERS], file = open_log();
    struct follower followers[FOLLOWERS];
    for (int i = 0; i < FOLLOWERS; i++) sockets[i] = start_follower(&followers[i], listener, &address);
    char record[RECORD];
    memset(record, 7, sizeof record);
    double cpu = 0;
    int64_t begin = 0;
    for (int64_t number = 0; number < WARMUP + commits; number++) {
        if (number == WARMUP) cpu = cpu_us(), begin = now();
        int64_t start = now();
        for (int i = 0; i < FOLLOWERS; i++)
            if (send(sockets[i], record, RECORD, MSG_NOSIGNAL) != RECORD) err(1, "send");
        store(file, record, number);
        await_answer(sockets, number);
        if (number >= WARMUP) times[number - WARMUP] = now() - start;
    }
    double seconds = (now() - begin) / 1e9;
    cpu = cpu_us() - cpu;
    for (int i = 0; i < FOLLOWERS; i++) shutdown(sockets[i], SHUT_WR);
    for (int i = 0; i < FOLLOWERS; i++) pthread_join(followers[i].thread, NULL);
    qsort(times, commits, sizeof *times, compare);
    printf("{\"commits_per_second\": %.0f, \"p50_us\": %.1f, \"p99_us\": %.1f, \"cpu_us_per_commit\": %.1f}\n",
           commits / seconds, times[commits / 2] / 1e3, times[commits * 99LL / 100] / 1e3, cpu / commits);
    return 0;
}
