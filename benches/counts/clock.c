// A monotonic clock that `run` preloads, so that counts do not depend on the speed of valgrind or of the machine.
//
// It advances by one step for each exact reading, and while the main thread has nothing to do. Turns, sweeps and
// heartbeats therefore come about as often for each operation as they do at full speed.

#define _GNU_SOURCE
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { STEP_NS = 500, MILLISECOND_NS = 1000000, SECOND_NS = 1000000000 };

// It starts ahead of the kernel's clock, so that a deadline which is passed to the kernel has not expired.
static _Atomic unsigned long long now_ns = 1000000000ULL * SECOND_NS;

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) {
        return syscall(SYS_clock_gettime, clock, time);
    }

    unsigned long long now = clock == CLOCK_MONOTONIC ? (now_ns += STEP_NS) : now_ns;
    time->tv_sec = now / SECOND_NS;
    time->tv_nsec = now % SECOND_NS;
    return 0;
}

int epoll_wait(int epoll, struct epoll_event *events, int events_max, int timeout_ms) {
    unsigned long long deadline_ns = timeout_ms < 0 ? -1ULL : now_ns + 1ULL * timeout_ms * MILLISECOND_NS;
    for (;;) {
        int count = epoll_pwait(epoll, events, events_max, timeout_ms != 0, 0);
        if (count != 0 || now_ns >= deadline_ns) {
            return count;
        }
        if (gettid() == getpid()) {
            now_ns += MILLISECOND_NS;
        }
    }
}
