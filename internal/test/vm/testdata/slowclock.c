// Preloaded into qemu, this makes the timers of an emulated machine run SLOWDOWN times slower than real time.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <poll.h>
#include <signal.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS 1000000000LL

static long long to_ns(const struct timespec *t) { return t->tv_sec * NS + t->tv_nsec; }
static struct timespec from_ns(long long ns) { return (struct timespec){ns / NS, ns % NS}; }

int clock_gettime(clockid_t clock, struct timespec *now) {
	static int (*original)(clockid_t, struct timespec *);
	if (!original)
		original = dlsym(RTLD_NEXT, "clock_gettime");
	int result = original(clock, now);
	if (result == 0 && clock == CLOCK_MONOTONIC)
		*now = from_ns(to_ns(now) / SLOWDOWN);
	return result;
}

// qemu waits for its next timer with ppoll.
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout, const sigset_t *mask) {
	struct timespec longer = from_ns(timeout ? to_ns(timeout) * SLOWDOWN : 0);
	return syscall(SYS_ppoll, fds, count, timeout ? &longer : NULL, mask, 8);
}
