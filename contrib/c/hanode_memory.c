/* See hanode_memory.h, and docs/internals/memory.md for the protocol. */
#define _GNU_SOURCE
#include "hanode_memory.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define BLOCK 4096u
#define MAXMSG 65536
#define HEADER 32
#define MAXPARTS 16
#define MAXTICKETS 64
#define MAXREGIONS 16
#define LEASTSTAGE (1u << 20) /* so much staging memory is used before anybody waits, where one image needs less */
#define USED_AGAIN UINT64_MAX

enum { K_HELLO = 1, K_OPEN, K_CHECKPOINT, K_APPEND, K_GROW, K_TAKE, K_REPLAY, K_RECORD, K_CLOSE, K_READY, K_HEARTBEAT, K_FAIL, K_ROLE = 20, K_IMAGE, K_SAVE, K_ANSWER = 0x8000 };

enum { QUESTIONS = 1, NOTICES = 2 }; /* what a connection is for */
enum { TIMED = 2, ASYNC = 3 };       /* info.mode */

struct msg { /* the header; the protocol is little endian, as every machine that this is built for */
	uint32_t len;
	uint16_t kind, flags;
	uint64_t id;
	uint32_t region, status;
	uint64_t value;
};

struct info {
	uint64_t epoch, gen, number, age, size, max, stage, logseq, lastseq, every;
	uint32_t layout, mode;
};

struct part {
	uint32_t region, blocks;
	uint64_t off;
};

struct ticket {
	uint64_t id, number;
	int used, done, status, n;
	int loose; /* nobody waits for it: it is free as soon as it is answered */
	struct part parts[MAXPARTS];
};

struct hanode_region {
	hanode_app *app;
	char name[64];
	uint32_t no, layout_wanted;
	int flags, live, uffd, pagemap, track;
	struct info info;
	uint8_t *mem, *stage, *shadow;
	uint64_t *marked, *owed, mapped, words, used; /* used: where the next checkpoint goes in the staging memory */
	int late;                                     /* status of a checkpoint that nobody waited for and that was not held */
	int marks, stop, bell;                        /* timed: hanode_begin was called; the timer ends; it is woken for that */
	int64_t every;
	pthread_t timer;
};

struct hanode_app {
	pthread_mutex_t mu; /* of the gate alone: it is never held for long */
	pthread_cond_t open;
	pthread_t holder;
	int depth, turns; /* how often the holder has entered; timers that wait, and come before others */
	int cancel;       /* the holder's setting: he is not cancelled within, for nobody else would get in after that */
	int born;         /* how often this process had been forked */

	char path[108], service[256], err[1024];
	int fd, ear, away, was; /* ear: for notices; was: the role when the server went away */
	_Atomic int role;       /* hanode_may_act asks for it without entering */
	int pending; /* notices that arrived and were not followed yet: 1 active, 2 an image */
	uint64_t epoch, id;
	uint8_t *page;
	hanode_region *regions[MAXREGIONS];
	struct ticket tickets[MAXTICKETS];
	uint8_t buf[MAXMSG];
	int fds[2], nfds;
};

static uint64_t blocks_of(uint64_t size) { return (size + BLOCK - 1) / BLOCK; }
static uint64_t room_of(uint64_t n) { return (n * 8 + BLOCK - 1) / BLOCK * BLOCK; }

static int forks;
static void forked(void) { forks++; }
__attribute__((constructor)) static void watch_forks(void) { pthread_atfork(NULL, NULL, forked); }

/* is_child: this process was forked by the one that connected. The tracking does not see what it writes, its questions would be answered to the other, and that one's threads are not here: nothing is
 * waited for. */
static int is_child(const hanode_app *a) { return a->born != forks; }

/* The gate: one thread at a time is in the library, or between hanode_begin and hanode_end. It may enter again. timer: that of a region, which gives up when it is to end. */
static int enter(hanode_app *a, hanode_region *timer) {
	if (is_child(a))
		return 0;
	pthread_t self = pthread_self();
	int in = 1, cancel;
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
	pthread_mutex_lock(&a->mu);
	if (a->depth && pthread_equal(a->holder, self))
		a->depth++;
	else {
		a->turns += timer != NULL;
		while ((a->depth || (a->turns && !timer)) && !(timer && timer->stop))
			pthread_cond_wait(&a->open, &a->mu);
		a->turns -= timer != NULL;
		if (timer && timer->stop) {
			in = 0;
			pthread_cond_broadcast(&a->open);
		} else {
			a->holder = self;
			a->depth = 1;
			a->cancel = cancel;
		}
	}
	pthread_mutex_unlock(&a->mu);
	return in;
}

static void leave(hanode_app **app) {
	hanode_app *a = *app;
	if (is_child(a))
		return;
	pthread_mutex_lock(&a->mu);
	int inside = a->depth && pthread_equal(a->holder, pthread_self()); /* not who was cancelled while he waited outside */
	int out = inside && --a->depth == 0, cancel = a->cancel;
	if (out)
		pthread_cond_broadcast(&a->open);
	pthread_mutex_unlock(&a->mu);
	if (out)
		pthread_setcancelstate(cancel, NULL);
}

/* ALONE: the rest of the function is within the gate. */
#define ALONE(a) \
	__attribute__((cleanup(leave), unused)) hanode_app *within = (a); \
	enter(within, NULL)

static int fail(hanode_app *a, int status, const char *what) {
	snprintf(a->err, sizeof a->err, "%s", what);
	return status;
}

static int in_child(hanode_app *a) {
	return fail(a, HANODE_INVALID, "this process was forked after connecting to the memory server, so its writes are not checkpointed: write from the parent, or connect again in the child");
}

static int away(hanode_app *a) {
	if (!a->away)
		snprintf(a->err, sizeof a->err, "service %s: the memory server is unavailable; the regions remain valid, so reconnect with hanode_redial", a->service);
	if (a->role == HANODE_ACTIVE)
		a->was = HANODE_ACTIVE;
	a->away = 1;
	a->role = HANODE_IDLE;
	return HANODE_AWAY;
}

static int send_msg(hanode_app *a, struct msg *m, const void *body, size_t n, int fd) {
	if (is_child(a))
		return in_child(a);
	if (a->away)
		return away(a);
	m->len = (uint32_t)(HEADER + n);
	m->id = ++a->id;
	struct iovec iov[2] = {{m, HEADER}, {(void *)body, n}};
	union {
		struct cmsghdr h;
		char b[CMSG_SPACE(sizeof(int))];
	} c;
	struct msghdr h = {.msg_iov = iov, .msg_iovlen = 2};
	if (fd >= 0) {
		h.msg_control = c.b;
		h.msg_controllen = sizeof c.b;
		struct cmsghdr *cm = CMSG_FIRSTHDR(&h);
		cm->cmsg_level = SOL_SOCKET;
		cm->cmsg_type = SCM_RIGHTS;
		cm->cmsg_len = CMSG_LEN(sizeof fd);
		memcpy(CMSG_DATA(cm), &fd, sizeof fd);
	}
	ssize_t w;
	while ((w = sendmsg(a->fd, &h, MSG_NOSIGNAL)) < 0 && errno == EINTR)
		;
	return w < 0 ? away(a) : HANODE_OK;
}

/* recv_msg reads one message of a connection into a->buf; its descriptors are in a->fds. flags: MSG_DONTWAIT, and HANODE_TIMEOUT if there is none. */
static int recv_msg(hanode_app *a, int fd, int flags) {
	if (is_child(a)) /* the answers are the parent's */
		return in_child(a);
	if (a->away)
		return away(a);
	char c[CMSG_SPACE(4 * sizeof(int))];
	struct iovec iov = {a->buf, sizeof a->buf};
	struct msghdr h = {.msg_iov = &iov, .msg_iovlen = 1, .msg_control = c, .msg_controllen = sizeof c};
	ssize_t n;
	while ((n = recvmsg(fd, &h, MSG_CMSG_CLOEXEC | flags)) < 0 && errno == EINTR)
		;
	a->nfds = 0;
	if (n < 0 && flags && errno == EAGAIN)
		return HANODE_TIMEOUT;
	if (n > 0)
		for (struct cmsghdr *cm = CMSG_FIRSTHDR(&h); cm; cm = CMSG_NXTHDR(&h, cm)) {
			if (cm->cmsg_level != SOL_SOCKET || cm->cmsg_type != SCM_RIGHTS)
				continue;
			size_t k = (cm->cmsg_len - CMSG_LEN(0)) / sizeof(int);
			for (size_t i = 0; i < k; i++) {
				int fd;
				memcpy(&fd, CMSG_DATA(cm) + i * sizeof fd, sizeof fd);
				if (a->nfds < 2)
					a->fds[a->nfds++] = fd;
				else
					close(fd);
			}
		}
	if (n < HEADER || ((struct msg *)a->buf)->len != (uint32_t)n)
		return away(a);
	return HANODE_OK;
}

static void drop_fds(hanode_app *a) {
	while (a->nfds > 0)
		close(a->fds[--a->nfds]);
}

static void mark_all(hanode_region *r) {
	for (uint64_t b = 0; b < blocks_of(r->info.size); b++)
		r->owed[b / 64] |= 1ull << (b % 64);
}

/* use_again: what lies in the region's staging memory is not looked at any more. */
static void use_again(hanode_region *r) {
	for (int i = 0; i < MAXTICKETS; i++)
		for (int k = 0; k < r->app->tickets[i].n; k++)
			if (r->app->tickets[i].parts[k].region == r->no)
				r->app->tickets[i].parts[k].off = USED_AGAIN;
	r->used = 0;
}

/* owe: these blocks did not get through; the next checkpoint has them. Their table stands in the staging memory, unless that was used again: then it has all blocks. */
static void owe(hanode_app *a, struct ticket *t) {
	for (int i = 0; i < t->n; i++)
		for (int k = 0; k < MAXREGIONS; k++) {
			hanode_region *r = a->regions[k];
			if (!r || r->no != t->parts[i].region)
				continue;
			if (t->parts[i].off == USED_AGAIN) {
				mark_all(r);
				continue;
			}
			const uint32_t *table = (const uint32_t *)(r->stage + t->parts[i].off);
			for (uint32_t b = 0; b < t->parts[i].blocks; b++)
				r->owed[table[2 * b] / 64] |= 1ull << (table[2 * b] % 64);
		}
}

/* forget ends a checkpoint that nobody waits for; its regions know whether it was held. */
static void forget(hanode_app *a, struct ticket *t) {
	t->used = 0;
	for (int i = 0; i < t->n && t->status != HANODE_OK; i++)
		for (int k = 0; k < MAXREGIONS; k++)
			if (a->regions[k] && a->regions[k]->no == t->parts[i].region)
				a->regions[k]->late = t->status;
}

static int take(hanode_region *r, int all);

/* got handles a message that nobody in particular waits for; settle does what it asks for. */
static void got(hanode_app *a) {
	struct msg m;
	memcpy(&m, a->buf, sizeof m);
	if (m.kind == K_ROLE) {
		a->epoch = m.value;
		if (m.flags == HANODE_ACTIVE && a->role != HANODE_ACTIVE)
			a->pending |= 1; /* not active before every region has the newest image */
		else {
			a->pending &= ~1;
			a->role = m.flags;
		}
	} else if (m.kind == K_IMAGE) {
		a->pending |= 2;
	} else if (m.kind == (K_CHECKPOINT | K_ANSWER)) {
		for (int i = 0; i < MAXTICKETS; i++) {
			struct ticket *t = &a->tickets[i];
			if (!t->used || t->done || t->id != m.id)
				continue;
			t->done = 1;
			t->number = m.value;
			if ((t->status = (int)m.status) != HANODE_OK) {
				snprintf(a->err, sizeof a->err, "%.*s", (int)(m.len - HEADER), (char *)a->buf + HEADER);
				owe(a, t);
			}
			if (t->loose)
				forget(a, t);
		}
	} else if (m.id == 0 && m.status) {
		snprintf(a->err, sizeof a->err, "%.*s", (int)(m.len - HEADER), (char *)a->buf + HEADER);
		a->away = 1;
	}
	drop_fds(a);
}

/* ask sends a question and waits for its answer, which is in a->buf then. */
static int ask(hanode_app *a, struct msg *m, const void *body, size_t n, int fd) {
	int st = send_msg(a, m, body, n, fd);
	uint64_t id = m->id;
	while (st == HANODE_OK) {
		if ((st = recv_msg(a, a->fd, 0)) != HANODE_OK)
			return st;
		struct msg *r = (struct msg *)a->buf;
		if (r->id == id && r->kind != (K_RECORD | K_ANSWER)) {
			if (r->status != HANODE_OK) {
				snprintf(a->err, sizeof a->err, "%.*s", (int)(r->len - HEADER), (char *)a->buf + HEADER);
				drop_fds(a);
			}
			return (int)r->status;
		}
		got(a);
	}
	return st;
}

/* settle does what notices ask for: takes images, and takes over. */
static int settle(hanode_app *a) {
	if (is_child(a))
		return in_child(a);
	while (a->pending && !a->away) {
		int what = a->pending;
		a->pending = 0;
		for (int i = 0; i < MAXREGIONS; i++)
			if (a->regions[i] && a->role != HANODE_ACTIVE) {
				int st = take(a->regions[i], 0);
				if (st != HANODE_OK) {
					a->pending |= what;
					return st;
				}
			}
		if (what & 1)
			a->role = HANODE_ACTIVE;
	}
	return a->away ? HANODE_AWAY : HANODE_OK;
}

static int connect_to(const char *path) {
	struct sockaddr_un sa = {.sun_family = AF_UNIX};
	memcpy(sa.sun_path, path, sizeof sa.sun_path);
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	if (fd >= 0 && connect(fd, (struct sockaddr *)&sa, sizeof sa) == 0)
		return fd;
	int e = errno;
	if (fd >= 0)
		close(fd);
	errno = e;
	return -1;
}

static void hang_up(hanode_app *a) {
	if (a->fd >= 0)
		close(a->fd);
	if (a->ear >= 0)
		close(a->ear);
	a->fd = a->ear = -1;
}

/* hello makes a connection, which is a->fd then. */
static int hello(hanode_app *a, int what) {
	if ((a->fd = connect_to(a->path)) < 0) {
		snprintf(a->err, sizeof a->err, "cannot connect to the memory server at %s: %s", a->path, strerror(errno));
		return HANODE_AWAY;
	}
	struct msg m = {.kind = K_HELLO, .flags = (uint16_t)what, .value = 1};
	int st = ask(a, &m, "c", 1, -1);
	if (st != HANODE_OK)
		return st;
	struct msg *r = (struct msg *)a->buf;
	a->role = r->flags;
	a->epoch = r->value;
	snprintf(a->service, sizeof a->service, "%.*s", (int)(r->len - HEADER), (char *)a->buf + HEADER);
	if (a->nfds > 0 && !a->page) {
		void *p = mmap(NULL, 4096, PROT_READ, MAP_SHARED, a->fds[0], 0);
		if (p != MAP_FAILED && memcmp(p, "HANODEP1", 8) == 0)
			a->page = p;
		else
			st = fail(a, HANODE_BROKEN, "unsupported deadline page layout: use the library that matches the server");
	}
	drop_fds(a);
	return st;
}

static int greet(hanode_app *a) {
	a->away = a->pending = 0;
	int st = hello(a, NOTICES);
	a->ear = a->fd;
	a->fd = -1;
	if (st == HANODE_OK)
		st = hello(a, QUESTIONS);
	if (st != HANODE_OK) {
		hang_up(a);
		a->away = 1;
	}
	return st;
}

hanode_app *hanode_dial(const char *path, char *err, size_t errlen) {
	hanode_app *a = calloc(1, sizeof *a);
	int st = HANODE_BROKEN;
	if (!a) {
		if (err && errlen)
			snprintf(err, errlen, "out of memory");
		return NULL;
	}
	a->fd = a->ear = -1;
	a->born = forks;
	pthread_mutex_init(&a->mu, NULL);
	pthread_cond_init(&a->open, NULL);
	if (!path)
		path = getenv("HANODE_MEMORY");
	if (!path || strlen(path) >= sizeof a->path)
		fail(a, st, "HANODE_MEMORY is not set: run this program as a process of a service with a memory block, or specify the socket path");
	else {
		strcpy(a->path, path);
		st = greet(a);
	}
	if (st == HANODE_OK)
		return a;
	if (err && errlen)
		snprintf(err, errlen, "%s", a->err);
	hanode_close(a);
	return NULL;
}

const char *hanode_error(const hanode_app *a) { return a->err; }
const char *hanode_service(const hanode_app *a) { return a->service; }
int hanode_fd(const hanode_app *a) { return a->ear; }

int hanode_role(const hanode_app *a, uint64_t *epoch) {
	if (epoch)
		*epoch = a->epoch;
	return a->role;
}

static int64_t now_ns(clockid_t c) {
	struct timespec t;
	clock_gettime(c, &t);
	return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

/* hear follows the notices; others may enter while it waits for one. */
static int hear(hanode_app *a, int timeout_ms) {
	int had = a->pending, st = settle(a);
	if (st == HANODE_OK && (st = recv_msg(a, a->ear, MSG_DONTWAIT)) == HANODE_TIMEOUT && !had && timeout_ms) {
		struct pollfd p = {a->ear, POLLIN, 0};
		int n, alone = a->depth == 1;
		if (alone)
			leave(&a);
		while ((n = poll(&p, 1, timeout_ms)) < 0 && errno == EINTR)
			;
		if (alone)
			enter(a, NULL);
		st = n == 0 ? HANODE_TIMEOUT : recv_msg(a, a->ear, MSG_DONTWAIT);
	}
	if (st == HANODE_TIMEOUT)
		return had ? HANODE_OK : st;
	while (st == HANODE_OK) {
		got(a);
		if ((st = recv_msg(a, a->ear, MSG_DONTWAIT)) == HANODE_TIMEOUT)
			return settle(a);
	}
	return st;
}

int hanode_poll(hanode_app *a, int timeout_ms) {
	ALONE(a);
	return hear(a, timeout_ms);
}

int hanode_wait_active(hanode_app *a, int timeout_ms) {
	ALONE(a);
	int64_t end = now_ns(CLOCK_MONOTONIC) + (int64_t)timeout_ms * 1000000;
	for (;;) {
		int st = settle(a);
		if (st != HANODE_OK)
			return st;
		if (a->role == HANODE_ACTIVE)
			return HANODE_OK;
		if (a->role == HANODE_FENCED) {
			snprintf(a->err, sizeof a->err, "service %s: fenced in epoch %llu", a->service, (unsigned long long)a->epoch);
			return HANODE_NOT_ACTIVE;
		}
		int64_t left = timeout_ms < 0 ? 1000 : (end - now_ns(CLOCK_MONOTONIC)) / 1000000;
		if (left < 0)
			return fail(a, HANODE_TIMEOUT, "timed out waiting to become active");
		if ((st = hear(a, (int)left)) != HANODE_OK && st != HANODE_TIMEOUT)
			return st;
	}
}

/* The page: two slots, a counter says which one counts; see internal/base/page. */
int hanode_may_act(const hanode_app *a) {
	if (a->role != HANODE_ACTIVE)
		return 0;
	if (!a->page)
		return 1;
	const uint8_t *p = a->page;
	for (int i = 0; i < 100; i++) {
		uint64_t n = __atomic_load_n((const uint64_t *)(p + 16), __ATOMIC_SEQ_CST);
		const uint8_t *s = p + 64 + 64 * (n & 1);
		int64_t deadline = __atomic_load_n((const int64_t *)(s + 8), __ATOMIC_SEQ_CST);
		uint32_t state = __atomic_load_n((const uint32_t *)(s + 32), __ATOMIC_SEQ_CST);
		if (__atomic_load_n((const uint64_t *)(p + 16), __ATOMIC_SEQ_CST) == n)
			return state == HANODE_ACTIVE && now_ns(CLOCK_BOOTTIME) < deadline;
	}
	return 0;
}

static int simple(hanode_app *a, int kind, uint64_t value, const char *text) {
	ALONE(a);
	struct msg m = {.kind = (uint16_t)kind, .value = value};
	int st = ask(a, &m, text, text ? strlen(text) : 0, -1);
	if (st == HANODE_OK && (st = hear(a, 0)) == HANODE_TIMEOUT)
		st = HANODE_OK;
	return st;
}

int hanode_ready(hanode_app *a, uint64_t epoch) { return simple(a, K_READY, epoch, NULL); }
int hanode_heartbeat(hanode_app *a) { return simple(a, K_HEARTBEAT, 0, NULL); }
int hanode_fail(hanode_app *a, const char *why) { return simple(a, K_FAIL, 0, why); }

/* Tracking of changes: values from include/uapi/linux/userfaultfd.h and fs.h. */
struct pm_region {
	uint64_t start, end, categories;
};
struct pm_scan {
	uint64_t size, flags, start, end, walk_end, vec, vec_len, max_pages, inverted, mask, any_of, ret;
};

static int protect(hanode_region *r, uint64_t from, uint64_t to) {
	uint64_t a[3] = {(uint64_t)(uintptr_t)r->mem + from, to - from, 1};
	return to > from ? ioctl(r->uffd, 0xc018aa06, a) : 0;
}

static int scan(hanode_region *r, uint64_t *bits, uint64_t blocks) {
	struct pm_region vec[256];
	uint64_t at = (uint64_t)(uintptr_t)r->mem, base = at, end = at + blocks * BLOCK;
	while (at < end) {
		struct pm_scan s = {.size = sizeof s, .flags = 3, .start = at, .end = end, .vec = (uint64_t)(uintptr_t)vec, .vec_len = 256, .mask = 2, .ret = 2};
		int n = ioctl(r->pagemap, 0xc0606610, &s);
		if (n < 0) {
			if (errno == EINTR || errno == EAGAIN)
				continue;
			return -1;
		}
		for (int i = 0; i < n; i++)
			for (uint64_t p = vec[i].start; p < vec[i].end; p += BLOCK)
				bits[(p - base) / BLOCK / 64] |= 1ull << ((p - base) / BLOCK % 64);
		if (s.walk_end <= at)
			return -1;
		at = s.walk_end;
	}
	return 0;
}

static int track_kernel(hanode_region *r) {
	uint64_t api[3] = {0xaa, 1 << 0 | 1 << 12 | 1 << 13 | 1 << 15, 0}, reg[4] = {(uint64_t)(uintptr_t)r->mem, r->mapped, 2, 0}, none[1] = {0};
	r->uffd = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | 1);
	if (r->uffd < 0 || ioctl(r->uffd, 0xc018aa3f, api) < 0 || ioctl(r->uffd, 0xc020aa00, reg) < 0)
		return -1;
	r->pagemap = open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC);
	return r->pagemap < 0 || sysconf(_SC_PAGESIZE) != BLOCK ? -1 : scan(r, none, 1);
}

/* clean: everything counts as unchanged. */
static int clean(hanode_region *r) {
	memset(r->marked, 0, r->words * 8);
	if (r->track == HANODE_TRACK_KERNEL)
		return protect(r, 0, blocks_of(r->info.size) * BLOCK);
	if (r->track == HANODE_TRACK_COMPARE)
		memcpy(r->shadow, r->mem, blocks_of(r->info.size) * BLOCK);
	return 0;
}

/* changed adds the changed blocks to r->owed. */
static int changed(hanode_region *r) {
	uint64_t n = blocks_of(r->info.size);
	if (r->track == HANODE_TRACK_KERNEL)
		return scan(r, r->owed, n);
	if (r->track == HANODE_TRACK_DECLARED) {
		for (uint64_t w = 0; w < r->words; w++)
			r->owed[w] |= __atomic_exchange_n(&r->marked[w], 0, __ATOMIC_ACQ_REL);
		return 0;
	}
	for (uint64_t b = 0; b < n; b++)
		if (memcmp(r->shadow + b * BLOCK, r->mem + b * BLOCK, BLOCK) != 0) {
			memcpy(r->shadow + b * BLOCK, r->mem + b * BLOCK, BLOCK);
			r->owed[b / 64] |= 1ull << (b % 64);
		}
	return 0;
}

void hanode_mark(hanode_region *r, uint64_t off, uint64_t n) {
	for (uint64_t b = off / BLOCK; n && b <= (off + n - 1) / BLOCK && b / 64 < r->words; b++)
		__atomic_or_fetch(&r->marked[b / 64], 1ull << (b % 64), __ATOMIC_RELEASE);
}

static int open_at(hanode_region *r, int bring) {
	hanode_app *a = r->app;
	uint8_t body[8 + 64];
	uint32_t flags = (uint32_t)(r->flags & 3) | (bring ? 4u : 0u);
	if (bring)
		flags &= ~1u;
	memcpy(body, &r->layout_wanted, 4);
	memcpy(body + 4, &flags, 4);
	memcpy(body + 8, r->name, strlen(r->name));
	struct msg m = {.kind = K_OPEN, .value = r->info.size};
	int st = ask(a, &m, body, 8 + strlen(r->name), bring ? r->live : -1);
	if (st != HANODE_OK)
		return st;
	struct msg *h = (struct msg *)a->buf;
	if (a->nfds != 2 || h->len < HEADER + sizeof r->info) {
		drop_fds(a);
		return fail(a, HANODE_BROKEN, "unsupported response to an Open request: use the library that matches the server");
	}
	r->no = h->region;
	uint64_t before = r->info.stage;
	memcpy(&r->info, a->buf + HEADER, sizeof r->info);
	if (r->stage)
		munmap(r->stage, before);
	r->stage = mmap(NULL, r->info.stage, PROT_READ | PROT_WRITE, MAP_SHARED, a->fds[1], 0);
	r->used = 0;
	close(a->fds[1]);
	a->nfds = 0;
	if (bring)
		close(a->fds[0]);
	else {
		r->live = a->fds[0];
		r->mapped = blocks_of(r->info.max) * BLOCK;
		r->mem = mmap(NULL, r->mapped, PROT_READ | PROT_WRITE, MAP_SHARED, r->live, 0);
	}
	if (r->stage == MAP_FAILED || r->mem == MAP_FAILED)
		return fail(a, HANODE_BROKEN, "cannot map the region: not enough address space or memory");
	return HANODE_OK;
}

static int start_timer(hanode_region *r);

/* stop_timer ends the thread of a timed region; the caller may be within the gate. */
static void stop_timer(hanode_region *r) {
	if (r->bell < 0)
		return;
	if (!is_child(r->app)) {
		pthread_mutex_lock(&r->app->mu);
		__atomic_store_n(&r->stop, 1, __ATOMIC_RELEASE);
		pthread_cond_broadcast(&r->app->open);
		pthread_mutex_unlock(&r->app->mu);
		eventfd_write(r->bell, 1);
		pthread_join(r->timer, NULL);
	}
	close(r->bell);
	r->bell = -1;
}

static void unmap(hanode_region *r) {
	stop_timer(r);
	use_again(r); /* the region may be opened anew before the last answer */
	if (r->mem && r->mem != MAP_FAILED)
		munmap(r->mem, r->mapped);
	if (r->stage && r->stage != MAP_FAILED)
		munmap(r->stage, r->info.stage);
	int fds[3] = {r->live, r->uffd, r->pagemap};
	for (int i = 0; i < 3; i++)
		if (fds[i] >= 0)
			close(fds[i]);
	for (int i = 0; i < MAXREGIONS; i++)
		if (r->app->regions[i] == r)
			r->app->regions[i] = NULL;
	free(r->shadow);
	free(r->marked);
	free(r->owed);
	free(r);
}

hanode_region *hanode_open(hanode_app *a, const char *name, uint64_t size, uint32_t layout, int flags) {
	ALONE(a);
	int slot = 0;
	while (slot < MAXREGIONS && a->regions[slot])
		slot++;
	hanode_region *r = calloc(1, sizeof *r);
	if (!r || slot == MAXREGIONS || strlen(name) >= sizeof r->name) {
		free(r);
		fail(a, HANODE_INVALID, "a region name must have 1 to 63 characters, and a process can open at most 16 regions");
		return NULL;
	}
	strcpy(r->name, name);
	r->app = a;
	r->live = r->uffd = r->pagemap = r->bell = -1;
	r->layout_wanted = layout;
	r->flags = flags;
	r->info.size = size;
	int st = open_at(r, 0);
	if (st == HANODE_OK) {
		r->words = (r->mapped / BLOCK + 63) / 64;
		r->marked = calloc(r->words, 8);
		r->owed = calloc(r->words, 8);
		r->track = flags & (HANODE_TRACK_KERNEL | HANODE_TRACK_DECLARED | HANODE_TRACK_COMPARE);
		if (!r->track || r->track == HANODE_TRACK_KERNEL) {
			if (track_kernel(r) == 0)
				r->track = HANODE_TRACK_KERNEL;
			else if (r->track)
				st = fail(a, HANODE_BROKEN, "the kernel cannot track writes (requires Linux 6.7 and userfaultfd): use HANODE_TRACK_DECLARED or HANODE_TRACK_COMPARE");
			else {
				fprintf(stderr, "hanode: region %s: the kernel cannot track writes (requires Linux 6.7 and userfaultfd); falling back to comparison, which needs twice the memory\n", name);
				r->track = HANODE_TRACK_COMPARE;
			}
		}
		if (r->track == HANODE_TRACK_COMPARE && !(r->shadow = calloc(1, r->mapped)))
			st = fail(a, HANODE_BROKEN, "out of memory for the comparison buffer");
		if (st == HANODE_OK && (!r->marked || !r->owed || clean(r) != 0))
			st = fail(a, HANODE_BROKEN, "cannot track writes to the region");
	}
	if (st == HANODE_OK && r->info.mode == TIMED && start_timer(r) != 0)
		st = fail(a, HANODE_BROKEN, "cannot start the thread for timed checkpoints: raise the thread limit of the process, or set checkpoint = \"sync\"");
	if (st != HANODE_OK) {
		struct msg m = {.kind = K_CLOSE, .region = r->no};
		if (r->no)
			send_msg(a, &m, NULL, 0, -1);
		unmap(r);
		return NULL;
	}
	a->regions[slot] = r;
	return settle(a) == HANODE_OK ? r : NULL;
}

void *hanode_bytes(const hanode_region *r) { return r->mem; }
uint64_t hanode_size(const hanode_region *r) { return r->info.size; }
uint64_t hanode_image(const hanode_region *r) { return r->info.number; }
uint32_t hanode_layout(const hanode_region *r) { return r->info.layout; }

static int take(hanode_region *r, int all) {
	struct msg m = {.kind = K_TAKE, .flags = (uint16_t)all, .region = r->no};
	int st = ask(r->app, &m, NULL, 0, -1);
	if (st != HANODE_OK)
		return st;
	memcpy(&r->info, r->app->buf + HEADER, sizeof r->info);
	memset(r->owed, 0, r->words * 8);
	return clean(r) == 0 ? HANODE_OK : fail(r->app, HANODE_BROKEN, "cannot track writes to the region");
}

int hanode_restore(hanode_region *r) {
	ALONE(r->app);
	return take(r, 1);
}

int hanode_grow(hanode_region *r, uint64_t size) {
	ALONE(r->app);
	struct msg m = {.kind = K_GROW, .region = r->no, .value = size};
	uint64_t before = blocks_of(r->info.size) * BLOCK;
	int st = ask(r->app, &m, NULL, 0, -1);
	if (st != HANODE_OK)
		return st;
	memcpy(&r->info, r->app->buf + HEADER, sizeof r->info);
	if (r->track == HANODE_TRACK_KERNEL && protect(r, before, blocks_of(r->info.size) * BLOCK) < 0)
		return fail(r->app, HANODE_BROKEN, "cannot track writes to the region");
	return settle(r->app);
}

int hanode_release(hanode_region *r) {
	ALONE(r->app);
	struct msg m = {.kind = K_CLOSE, .region = r->no};
	int st = ask(r->app, &m, NULL, 0, -1);
	unmap(r);
	return st;
}

int hanode_redial(hanode_app *a) {
	ALONE(a);
	if (is_child(a))
		return in_child(a);
	int was = a->role == HANODE_ACTIVE ? HANODE_ACTIVE : a->was;
	hang_up(a);
	for (int i = 0; i < MAXTICKETS; i++)
		if (a->tickets[i].used && !a->tickets[i].done) {
			a->tickets[i].done = 1;
			a->tickets[i].status = HANODE_AWAY;
			if (a->tickets[i].loose)
				forget(a, &a->tickets[i]);
		}
	int st = greet(a), role = a->role;
	a->role = HANODE_IDLE;
	a->was = was;
	if (st == HANODE_OK && was == HANODE_ACTIVE && role == HANODE_STANDBY) {
		a->away = 1; /* what it holds may be older than this memory: it must not be shown in its place */
		return fail(a, HANODE_AWAY, "the restarted memory server has not been promoted yet: call hanode_redial again");
	}
	for (int i = 0; i < MAXREGIONS && st == HANODE_OK; i++)
		if (a->regions[i]) {
			hanode_region *r = a->regions[i];
			if ((st = open_at(r, 1)) == HANODE_OK)
				mark_all(r); /* what the server holds may be older */
		}
	if (st == HANODE_OK) {
		if (role == HANODE_ACTIVE && was != HANODE_ACTIVE) { /* its memory is of an image, and perhaps not of the newest */
			a->pending |= 1;
			role = HANODE_STANDBY;
		}
		a->role = role;
		a->was = HANODE_IDLE;
	}
	return st == HANODE_OK ? settle(a) : st;
}

void hanode_close(hanode_app *a) {
	if (!a)
		return;
	enter(a, NULL); /* the timer of one region may be looking at another */
	for (int i = 0; i < MAXREGIONS; i++)
		if (a->regions[i])
			unmap(a->regions[i]);
	hang_up(a);
	if (a->page)
		munmap(a->page, 4096);
	leave(&a);
	if (!is_child(a)) {
		pthread_cond_destroy(&a->open);
		pthread_mutex_destroy(&a->mu);
	}
	free(a);
}

/* copy_changed puts the changed blocks into staging memory. */
static int copy_changed(hanode_region *r, struct part *p) {
	if (changed(r) < 0)
		return fail(r->app, HANODE_BROKEN, "cannot find the changed blocks of a region");
	uint64_t n = 0, i = 0, blocks = blocks_of(r->info.size);
	for (uint64_t w = 0; w < r->words; w++)
		n += (uint64_t)__builtin_popcountll(r->owed[w]);
	p->region = r->no;
	p->blocks = (uint32_t)n;
	p->off = 0;
	if (n == 0)
		return HANODE_OK;
	uint64_t need = room_of(n) + n * BLOCK, most = room_of(blocks) + blocks * BLOCK;
	if (most < LEASTSTAGE)
		most = LEASTSTAGE;
	if (r->used + need > (most < r->info.stage ? most : r->info.stage)) {
		struct msg m = {.kind = K_GROW, .region = r->no, .value = r->info.size}; /* any question does: who answers has read all that lies there */
		int st = ask(r->app, &m, NULL, 0, -1);
		if (st != HANODE_OK)
			return st;
		use_again(r);
	}
	p->off = r->used;
	uint32_t *table = (uint32_t *)(r->stage + r->used);
	uint8_t *to = r->stage + r->used + room_of(n);
	for (uint64_t w = 0; w < r->words; w++) {
		uint64_t word = r->owed[w];
		r->owed[w] = 0;
		for (; word; word &= word - 1) {
			uint64_t b = w * 64 + (uint64_t)__builtin_ctzll(word);
			if (b >= blocks)
				continue;
			table[2 * i] = (uint32_t)b;
			table[2 * i + 1] = 0;
			memcpy(to + i * BLOCK, r->mem + b * BLOCK, BLOCK);
			i++;
		}
	}
	p->blocks = (uint32_t)i;
	r->used += need;
	return HANODE_OK;
}

/* answers takes those that have arrived to checkpoints that nobody waits for. */
static int answers(hanode_app *a) {
	int st;
	while ((st = recv_msg(a, a->fd, MSG_DONTWAIT)) == HANODE_OK)
		got(a);
	return st == HANODE_TIMEOUT ? HANODE_OK : st;
}

/* flying finds a checkpoint that nobody waits for and that was not answered yet; r: one of that region. */
static struct ticket *flying(hanode_app *a, const hanode_region *r) {
	for (int i = 0; i < MAXTICKETS; i++)
		if (a->tickets[i].used && a->tickets[i].loose)
			for (int k = 0; k < a->tickets[i].n; k++)
				if (!r || a->tickets[i].parts[k].region == r->no)
					return &a->tickets[i];
	return NULL;
}

static int begin(hanode_app *a, hanode_region **r, int n, int loose, uint64_t *ticket) {
	struct ticket *t = NULL;
	int st = HANODE_OK;
	if (n < 1 || n > MAXPARTS)
		return fail(a, HANODE_INVALID, "a checkpoint must include 1 to 16 regions");
	for (;;) {
		for (int i = 0; i < MAXTICKETS && !t; i++)
			if (!a->tickets[i].used)
				t = &a->tickets[i];
		if (t)
			break;
		if (!flying(a, NULL))
			return fail(a, HANODE_BUSY, "64 checkpoints are pending: wait for one to complete before starting another");
		if ((st = recv_msg(a, a->fd, 0)) != HANODE_OK)
			return st;
		got(a);
	}
	int idle = 1;
	for (int i = 0; i < MAXTICKETS; i++)
		idle = idle && (!a->tickets[i].used || a->tickets[i].done);
	memset(t, 0, sizeof *t);
	t->n = n;
	for (int i = 0; i < n && st == HANODE_OK; i++) {
		if (idle)
			r[i]->used = 0;
		st = copy_changed(r[i], &t->parts[i]);
		if (st != HANODE_OK)
			t->n = i;
	}
	struct msg m = {.kind = K_CHECKPOINT};
	if (st == HANODE_OK)
		st = send_msg(a, &m, t->parts, (size_t)n * sizeof t->parts[0], -1);
	if (st != HANODE_OK) {
		owe(a, t);
		return st;
	}
	t->used = 1;
	t->loose = loose;
	t->id = m.id;
	if (ticket)
		*ticket = m.id;
	return HANODE_OK;
}

int hanode_start(hanode_app *a, hanode_region **r, int n, uint64_t *ticket) {
	ALONE(a);
	int st = settle(a);
	return st == HANODE_OK ? begin(a, r, n, 0, ticket) : st;
}

int hanode_wait(hanode_app *a, uint64_t ticket, uint64_t *number) {
	ALONE(a);
	for (int i = 0; i < MAXTICKETS; i++) {
		struct ticket *t = &a->tickets[i];
		if (!t->used || t->id != ticket)
			continue;
		while (!t->done) {
			int st = recv_msg(a, a->fd, 0);
			if (st != HANODE_OK) {
				owe(a, t);
				t->used = 0;
				return st;
			}
			got(a);
		}
		t->used = 0;
		if (number)
			*number = t->number;
		return t->status;
	}
	return fail(a, HANODE_INVALID, "the checkpoint ticket is unknown or has already been waited for");
}

/* late returns how an earlier checkpoint ended that nobody waited for; what it lacked is in the next one. */
static int late(hanode_region *r) {
	int st = r->late;
	r->late = HANODE_OK;
	return st;
}

int hanode_checkpoint_group(hanode_app *a, hanode_region **r, int n) {
	ALONE(a);
	uint64_t ticket;
	int async = 1, st = settle(a);
	for (int i = 0; i < n; i++)
		async = async && r[i]->info.mode == ASYNC;
	if (async && st == HANODE_OK)
		st = answers(a);
	if (st == HANODE_OK)
		st = begin(a, r, n, async, &ticket);
	if (st == HANODE_OK && !async)
		return hanode_wait(a, ticket, NULL);
	for (int i = 0; i < n && st == HANODE_OK; i++)
		st = late(r[i]);
	return st;
}

int hanode_wait_region(hanode_region *r) {
	ALONE(r->app);
	while (flying(r->app, r)) {
		int st = recv_msg(r->app, r->app->fd, 0);
		if (st != HANODE_OK)
			return st;
		got(r->app);
	}
	return late(r);
}

void *hanode_begin(hanode_region *r) {
	enter(r->app, NULL);
	r->marks = 1;
	return r->mem;
}

void hanode_end(hanode_region *r) {
	hanode_app *a = r->app;
	leave(&a);
}

/* A state that hanode_save has written begins with this mark and its length, in every language. */
static const char state_mark[8] = "hanode\0\1";
enum { STATE_HEAD = 16 };

int hanode_save(hanode_region *r, const void *state, uint64_t n) {
	hanode_app *a = r->app;
	ALONE(a);
	if (is_child(a))
		return in_child(a);
	if (a->role == HANODE_STANDBY || a->role == HANODE_FENCED) {
		snprintf(a->err, sizeof a->err, "region %s: only the active process can save, but this process is %s", r->name, a->role == HANODE_STANDBY ? "standby" : "fenced");
		return HANODE_NOT_ACTIVE;
	}
	if (n > r->info.max || n + STATE_HEAD > r->info.max) {
		snprintf(a->err, sizeof a->err, "region %s: a state of %llu bytes needs %d more for its header, but the spec allows %llu. The region was not changed. Increase its size in the spec and apply the spec", r->name,
		         (unsigned long long)n, STATE_HEAD, (unsigned long long)r->info.max);
		return HANODE_TOO_BIG;
	}
	if (n + STATE_HEAD > r->info.size) {
		uint64_t size = blocks_of(n + STATE_HEAD) * BLOCK;
		int st = hanode_grow(r, size < r->info.max ? size : r->info.max);
		if (st != HANODE_OK)
			return st;
	}
	uint8_t *b = hanode_begin(r);
	hanode_mark(r, 0, n + STATE_HEAD);
	memcpy(b, state_mark, sizeof state_mark);
	for (int i = 0; i < 8; i++)
		b[8 + i] = (uint8_t)(n >> (8 * i));
	if (n)
		memcpy(b + STATE_HEAD, state, n);
	hanode_end(r);
	return hanode_checkpoint(r);
}

int hanode_load(hanode_region *r, const void **state, uint64_t *n) {
	static const uint8_t nothing[STATE_HEAD];
	ALONE(r->app);
	const uint8_t *b = r->mem;
	*state = NULL;
	*n = 0;
	if (r->info.size < STATE_HEAD || memcmp(b, nothing, STATE_HEAD) == 0)
		return HANODE_OK;
	uint64_t len = 0;
	for (int i = 0; i < 8; i++)
		len |= (uint64_t)b[8 + i] << (8 * i);
	if (memcmp(b, state_mark, sizeof state_mark) != 0 || len > r->info.size - STATE_HEAD) {
		snprintf(r->app->err, sizeof r->app->err, "region %s contains data that was not written by hanode_save: read it with hanode_bytes, or clear it with HANODE_DISCARD", r->name);
		return HANODE_INVALID;
	}
	*state = b + STATE_HEAD;
	*n = len;
	return HANODE_OK;
}

/* timed makes the checkpoint of a timed region, unless the one before is still under way. The region is whole now: nobody is between hanode_begin and hanode_end. Who never
 * says when he is, gets none rather than a torn one, and the daemon raises an alarm. last: the service is about to move. */
static void timed(hanode_region *r, int last) {
	hanode_app *a = r->app;
	if (!a->away && a->role == HANODE_ACTIVE && r->marks && answers(a) == HANODE_OK && (last || !flying(a, r)))
		begin(a, &r, 1, 1, NULL);
}

/* saving reads a notice: 1 if the service is about to move, -1 if the connection has ended. */
static int saving(int fd) {
	struct msg m;
	ssize_t n = recv(fd, &m, sizeof m, MSG_DONTWAIT);
	return n == HEADER ? m.kind == K_SAVE : n < 0 && (errno == EAGAIN || errno == EINTR) ? 0 : -1;
}

static void *timer(void *arg) {
	hanode_region *r = arg;
	int64_t next = now_ns(CLOCK_MONOTONIC) + r->every;
	int ear = -1;
	while (!__atomic_load_n(&r->stop, __ATOMIC_ACQUIRE)) {
		if (ear < 0 && (ear = connect_to(r->app->path)) >= 0) { /* one of its own: it is told when the service is about to move */
			struct msg m = {.len = HEADER, .kind = K_HELLO, .flags = NOTICES, .id = 1, .value = 1};
			if (send(ear, &m, HEADER, MSG_NOSIGNAL) != HEADER) {
				close(ear);
				ear = -1;
			}
		}
		struct pollfd p[2] = {{r->bell, POLLIN, 0}, {ear, POLLIN, 0}};
		int64_t left = next - now_ns(CLOCK_MONOTONIC);
		int save = 0;
		if (left > 0 && poll(p, 2, (int)((left + 999999) / 1000000)) > 0 && p[1].revents && (save = saving(ear)) < 0) {
			close(ear);
			ear = -1;
			save = 0;
			poll(p, 1, 10); /* not again at once */
		}
		if (!save && now_ns(CLOCK_MONOTONIC) < next)
			continue;
		if (!enter(r->app, r))
			break;
		timed(r, save);
		leave(&r->app);
		next = now_ns(CLOCK_MONOTONIC) + r->every; /* however long it took, the application has its turn */
	}
	if (ear >= 0)
		close(ear);
	return NULL;
}

static int start_timer(hanode_region *r) {
	sigset_t all, before;
	if ((r->bell = eventfd(0, EFD_CLOEXEC)) < 0)
		return -1;
	r->every = r->info.every < 1000000 ? 1000000 : (int64_t)r->info.every;
	sigfillset(&all); /* signals are the application's */
	pthread_sigmask(SIG_SETMASK, &all, &before);
	int e = pthread_create(&r->timer, NULL, timer, r);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (e) {
		close(r->bell);
		r->bell = -1;
	}
	return e;
}

int hanode_checkpoint(hanode_region *r) { return hanode_checkpoint_group(r->app, &r, 1); }

int hanode_append(hanode_region *r, const void *record, size_t n) {
	ALONE(r->app);
	if (n > 32768)
		return fail(r->app, HANODE_TOO_BIG, "the record is larger than 32768 bytes");
	struct msg m = {.kind = K_APPEND, .region = r->no};
	int st = ask(r->app, &m, record, n, -1);
	return st == HANODE_OK ? settle(r->app) : st;
}

int hanode_replay(hanode_region *r, int (*fn)(void *, const void *, size_t), void *arg) {
	hanode_app *a = r->app;
	ALONE(a);
	struct msg m = {.kind = K_REPLAY, .region = r->no};
	int st = send_msg(a, &m, NULL, 0, -1), stop = 0;
	uint64_t id = m.id;
	while (st == HANODE_OK) {
		if ((st = recv_msg(a, a->fd, 0)) != HANODE_OK)
			return st;
		struct msg *h = (struct msg *)a->buf;
		if (h->id != id) {
			got(a);
			continue;
		}
		if (h->kind != (K_RECORD | K_ANSWER)) {
			if (h->status)
				snprintf(a->err, sizeof a->err, "%.*s", (int)(h->len - HEADER), (char *)a->buf + HEADER);
			return stop ? stop : (int)h->status;
		}
		if (!stop)
			stop = fn(arg, a->buf + HEADER, h->len - HEADER);
	}
	return st;
}
