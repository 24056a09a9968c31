// Package image implements the image layout of a volume: an ext4 file system on a loop device, whose backing file is the only file of the replicated
// directory. On the active node, it is mounted on top of the volume's FUSE mount. A standby shows the FUSE mount, which is read-only.
//
// # Consistency
//
// The loop device uses direct I/O, so a write completes only after it has a position in the stream, and a flush is an fsync of the image file. Every prefix
// of the stream is therefore a state that a disk could have after a power cut. This requires that no write is left out. After a write has failed, for
// example on a full disk, the caller must end the tenure before ext4 can write anything else.
//
// # The helper process
//
// Mounting, freezing, growing and syncing wait in the kernel for the volume server. If one of its own threads waited there, a SIGKILL could not close /dev/fuse, and
// the thread would wait forever. These steps therefore run in a helper process.
//
// The volume server keeps an O_PATH descriptor of the file system until it exits. The kernel closes /dev/fuse before it processes an unmount that is caused
// by the same exit, so the last writes of ext4 fail instead of waiting.
//
// # Files
//
// A new image is formatted under a temporary name and renamed when it is complete. An image with its final name is never formatted. The volume is the
// directory "tree" inside the image, so lost+found is not part of it.
package image
