// A monotonic clock that `run` preloads, so that counts do not depend on the speed of valgrind or of the machine.
//
// It advances by one step for each exact reading, and when no event loop has anything to do. Time slices, sweeps and
// heartbeats therefore come about as often for each operation as they do at full speed.

#define _GNU_SOURCE
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { LOOPS_MAX = 64, POLL_MS = 4 };
enum { STEP_NS = 500, IDLE_STEP_NS = 10000000, MILLISECOND_NS = 1000000, SECOND_NS = 1000000000 };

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

// For each thread with an event loop, the time at which it last found nothing to do. It is 0 after the thread's exit.
static _Atomic unsigned long long idle_at_ns[LOOPS_MAX];
static _Atomic int loops_len;
static pthread_key_t own_entry;

static void on_thread_exit(void *entry) {
    *(_Atomic unsigned long long *)entry = 0;
}

__attribute__((constructor)) static void start(void) {
    pthread_key_create(&own_entry, on_thread_exit);
}

static void advance_if_all_idle(unsigned long long now) {
    for (int loop = 0; loop < loops_len; loop++) {
        if (idle_at_ns[loop] != 0 && idle_at_ns[loop] != now) {
            return;
        }
    }
    now_ns += IDLE_STEP_NS;
}

int epoll_wait(int epoll, struct epoll_event *events, int events_max, int timeout_ms) {
    _Atomic unsigned long long *idle_at = pthread_getspecific(own_entry);
    if (!idle_at) {
        idle_at = &idle_at_ns[loops_len++];
        pthread_setspecific(own_entry, (void *)idle_at);
    }

    unsigned long long deadline_ns = timeout_ms < 0 ? -1ULL : now_ns + 1ULL * timeout_ms * MILLISECOND_NS;
    for (;;) {
        unsigned long long before = now_ns;
        int count = epoll_pwait(epoll, events, events_max, timeout_ms == 0 ? 0 : POLL_MS, 0);
        if (count != 0 || now_ns >= deadline_ns) {
            // The other loops must look again, since this one may send them something.
            *idle_at = now_ns++;
            return count;
        }
        *idle_at = before;
        advance_if_all_idle(now_ns);
    }
}
