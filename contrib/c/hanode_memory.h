/* Replicated memory for C and C++ applications.
 *
 * When a checkpoint returns, the contents of the region are in the standby's memory and survive a failover.
 *
 *   hanode_app *app = hanode_dial(NULL, err, sizeof err);             // uses the socket in HANODE_MEMORY
 *   hanode_region *calls = hanode_open(app, "calls", 1 << 20, 1, 0);  // contains the latest checkpoint
 *   hanode_wait_active(app, -1);                                      // a hot standby blocks here until it is promoted
 *   for (;;) {
 *       read_request(&req);
 *       apply(hanode_bytes(calls), &req);
 *       if (hanode_checkpoint(calls) != HANODE_OK)                    // returns when the standby has the change
 *           die(hanode_error(app));
 *       answer(&req);
 *   }
 *
 * An image is the content of a region at a checkpoint. A checkpoint is replicated when every in-sync node has its image.
 *
 * With checkpoint = "timed" in the spec, a library thread creates the checkpoints. Make every change between hanode_begin and
 * hanode_end; an image then contains either the whole change or none of it. If the program never calls these functions, no
 * timed checkpoints are created, and the daemon raises the alarm checkpoint-late.
 *
 * The library requires only Linux and POSIX threads (link with -pthread before glibc 2.34). It is thread-safe; calls are
 * serialized. Write to a region only while the process is active and, in a multithreaded program, only between hanode_begin
 * and hanode_end. Do not store pointers in a region. Writes by a child of fork are not checkpointed.
 *
 * See docs/reference/memory-libraries.md for the full reference.
 */
#ifndef HANODE_MEMORY_H
#define HANODE_MEMORY_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct hanode_app hanode_app;
typedef struct hanode_region hanode_region;

/* Status codes. After a failure, hanode_error returns a message that names the region and says what to do. */
enum {
	HANODE_OK = 0,
	HANODE_INVALID = 1,    /* invalid request */
	HANODE_FOREIGN = 2,    /* the process does not belong to the service */
	HANODE_NOT_ACTIVE = 3, /* fenced, standby, or lease expired: exit, or wait for promotion */
	HANODE_BUSY = 4,       /* another process has the region open, or too many checkpoints are pending */
	HANODE_TOO_BIG = 5,    /* the size exceeds a limit */
	HANODE_LAYOUT = 6,     /* the image has a different layout version */
	HANODE_UNKNOWN = 7,    /* no such region */
	HANODE_LOG_FULL = 8,   /* the message log is full: create a checkpoint */
	HANODE_BROKEN = 9,     /* any other failure */
	HANODE_AWAY = 10,      /* the memory server is unavailable; regions remain valid: call hanode_redial */
	HANODE_TIMEOUT = 11
};

/* Roles, as returned by hanode_role. */
enum { HANODE_IDLE = 0, HANODE_STANDBY = 1, HANODE_ACTIVE = 2, HANODE_FENCED = 4 };

/* Flags for hanode_open. Without a HANODE_TRACK flag, the library uses kernel tracking if available, and comparison otherwise. */
enum {
	HANODE_DISCARD = 1,            /* start empty, discarding any existing image */
	HANODE_ANY_LAYOUT = 2,         /* accept an image with any layout version; see hanode_layout */
	HANODE_TRACK_KERNEL = 0x100,   /* the kernel tracks writes (Linux 6.7 or later) */
	HANODE_TRACK_DECLARED = 0x200, /* the application calls hanode_mark for every write */
	HANODE_TRACK_COMPARE = 0x400   /* compare with the previous checkpoint; needs twice the memory */
};

/* Connects to the memory server at path, or at HANODE_MEMORY if path is NULL. On failure, returns NULL and writes a message to err. */
hanode_app *hanode_dial(const char *path, char *err, size_t errlen);
/* Reconnects after HANODE_AWAY and reopens all regions. */
int hanode_redial(hanode_app *app);
/* Closes the connection. The regions must not be accessed afterwards. */
void hanode_close(hanode_app *app);
/* Returns the message of the last failure. */
const char *hanode_error(const hanode_app *app);
/* Returns the name of the service. */
const char *hanode_service(const hanode_app *app);
/* Returns a file descriptor that becomes readable when hanode_poll should be called. */
int hanode_fd(const hanode_app *app);
/* Processes role changes and, on a standby, new images. Returns HANODE_OK, HANODE_TIMEOUT or HANODE_AWAY. */
int hanode_poll(hanode_app *app, int timeout_ms);
/* Returns the current role and stores the current epoch in *epoch. */
int hanode_role(const hanode_app *app, uint64_t *epoch);
/* Blocks until the process is active. A timeout of -1 waits indefinitely. Returns HANODE_NOT_ACTIVE if the process is fenced. */
int hanode_wait_active(hanode_app *app, int timeout_ms);
/* Returns 1 if the process is active and its lease is valid. It takes about 50 ns, so call it before every action. */
int hanode_may_act(const hanode_app *app);
/* Notifies the daemon that the process has assumed its role in the given epoch. */
int hanode_ready(hanode_app *app, uint64_t epoch);
/* Reports to the daemon that the process is healthy. */
int hanode_heartbeat(hanode_app *app);
/* Reports to the daemon that the process cannot continue, and gives the reason. */
int hanode_fail(hanode_app *app, const char *why);

/* Opens a region, which contains the latest image, or zeros if there is none. Returns NULL on failure. */
hanode_region *hanode_open(hanode_app *app, const char *name, uint64_t size, uint32_t layout, int flags);
/* Return the memory of the region and its size in bytes. */
void *hanode_bytes(const hanode_region *r);
uint64_t hanode_size(const hanode_region *r);
/* Return the number and the layout version of the image that was loaded most recently. */
uint64_t hanode_image(const hanode_region *r);
uint32_t hanode_layout(const hanode_region *r);
/* Declares a write of n bytes at offset off (HANODE_TRACK_DECLARED only). */
void hanode_mark(hanode_region *r, uint64_t off, uint64_t n);
/* Enlarges the region in place. Pointers into it remain valid. */
int hanode_grow(hanode_region *r, uint64_t size);
/* Discards all changes made since the latest image. */
int hanode_restore(hanode_region *r);
/* Releases the region and frees r. */
int hanode_release(hanode_region *r);

/* hanode_begin starts a change and returns the memory of the region. Other threads cannot change or checkpoint it until hanode_end. */
void *hanode_begin(hanode_region *r);
void hanode_end(hanode_region *r);

/* Creates a checkpoint and returns when it is replicated. With checkpoint = "async" in the spec, it returns immediately,
 * with the status of an earlier checkpoint if one failed. */
int hanode_checkpoint(hanode_region *r);
/* Blocks until all asynchronous checkpoints of the region are replicated. */
int hanode_wait_region(hanode_region *r);
/* Creates one atomic checkpoint of n regions. It is asynchronous only if all of the regions are. */
int hanode_checkpoint_group(hanode_app *app, hanode_region **r, int n);
/* Begins a checkpoint of n regions and returns immediately. Every ticket must be passed to hanode_wait. */
int hanode_start(hanode_app *app, hanode_region **r, int n, uint64_t *ticket);
/* Blocks until the checkpoint is replicated, and stores its image number in *number. */
int hanode_wait(hanode_app *app, uint64_t ticket, uint64_t *number);

/* Writes a complete serialized state to the region and creates a checkpoint. The region grows as needed, up to the size in
 * the spec, and must not be used for anything else. The next active process finds either this state or the previous one,
 * never a mixture. If the state does not fit, returns HANODE_TOO_BIG and leaves the region unchanged. */
int hanode_save(hanode_region *r, const void *state, uint64_t n);
/* Points *state at the saved state inside the region. The pointer is valid until the next save, poll or wait call.
 * *n is 0 if no state has been saved. */
int hanode_load(hanode_region *r, const void **state, uint64_t *n);

/* Adds a record to the region's message log and returns when it is replicated. */
int hanode_append(hanode_region *r, const void *record, size_t n);
/* Calls fn for each record appended since the latest image, in order. */
int hanode_replay(hanode_region *r, int (*fn)(void *arg, const void *record, size_t n), void *arg);

#ifdef __cplusplus
}
#endif
#endif
