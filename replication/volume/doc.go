// Package volume is the FUSE file system of a volume: the directory that applications see. Each operation that changes something is
// gate → log → apply → answer; everything else is answered from the backing tree. It gives the kernel the file ids of the volume as
// node ids, so it keeps no tree of its own: what it remembers are open handles and the inodes that operations are at work on.
//
// It never orders operations by itself (the Log gives positions), never writes to the backing tree but by Tree.Apply, and never
// decides who is active: it is told by SetRole and asks the Gate at each request.
//
// # Why nothing is seen or acknowledged too early
//
// An operation is applied to the tree only after Log.Wait has returned nil: in mode sync, when the in-sync members have accepted it. Readers read
// the tree through the server, so they see an operation only after that (D3). Writers bypass the
// kernel's page cache (FOPEN_DIRECT_IO): with a cached writer the kernel would show new bytes to readers before the server has answered.
// What is stored through a shared mapping is seen by others on this host at once, as memory is, and is acknowledged by msync or fsync.
// After the application the gate is asked again, so that nothing is acknowledged after the deadline.
//
// # Order
//
// Operations on one inode or directory are applied in the order in which the Log took them. Writes to one file overlap while they wait; a
// node's ticket counter lines up their application. Everything else holds its nodes exclusively from the first look to the answer; the kernel's
// own locks on directories mean that this costs no concurrency that it would allow. Nodes are locked in the order: directories by id, then other inodes by id;
// that cannot deadlock, because the kernel holds the locks of all directories concerned, ancestors first, while it waits for the answer.
//
// # How a file is opened
//
// Readers go through the kernel's cache, or past it while somebody can write the file. What a write makes old in that cache the server takes out (see pages.go).
// Before Linux 6.6, descriptors that are open for reading and writing use the cache too, so that they can be mapped. That weakens D3 (see cached.go).
// FUSE passthrough is not used: it lets a writer map the backing file past the server.
//
// # What the kernel is told
//
// File ids are node ids, with one generation, so that st_ino and file handles are the same on every node and after every restart.
// LOOKUP of "." and ".." is answered, and FORGET needs no work.
//
// On the active, attributes, names and absences are kept for a day, because every change comes by this mount. On a standby nothing is kept.
// A close asks nothing: every write was answered when it was in the log.
//
// An inode that loses its last name while a handle is open goes to limbo and is forgotten at the last close. The server does not know of a
// descriptor by O_PATH alone: such an inode is gone.
//
// At promotion the role changes first, and then the cached pages of what is open go; nothing else was kept. At the end of a tenure every request gets EIO,
// umount2(MNT_FORCE) aborts the connection, and holders are found by the mount's id in /proc/PID/fdinfo, the device in maps, and cwd.
//
// # syncfs
//
// sync(2) and syncfs(2) are handled like fsync where the kernel passes them on (syncfs.go). A sync of the whole machine then waits for this server,
// so the server must never call it, and it aborts the connection before it unmounts.
//
// # The process that serves a volume must not use it
//
// A process that uses its own mount can deadlock the Go runtime. Tests re-execute themselves for the client's side.
package volume
