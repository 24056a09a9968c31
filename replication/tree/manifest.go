package tree

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// The manifest of a snapshot is "HMf1" and a sequence of records. A record is its length (4 bytes,
// little endian), its CRC-32C (4), its kind (1), and an Item as varints and counted strings. A
// directory is listed after the record that describes it.
const (
	manifestMagic = "HMf1"
	maxItemRecord = 64 << 20

	itemRoot    = 'r'
	itemOpen    = 'o' // an inode without a name that is open on the active
	itemListing = 'l' // the following entries belong to the directory with this id
	itemEntry   = 'e'
	itemEnd     = 'z'
)

func (t *Tree) writeManifest(ctx context.Context, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	w := bufio.NewWriterSize(f, 1<<16)
	w.WriteString(manifestMagic) // Flush reports any error of a write
	var dirs []FileID
	add := func(kind byte, i *Item) {
		w.Write(appendItem(w.AvailableBuffer(), kind, i))
		if i.Type == unix.S_IFDIR {
			dirs = append(dirs, i.ID)
		}
	}
	kind := byte(itemRoot)
	for _, id := range append([]FileID{rootID}, t.InLimbo()...) {
		i, err := t.Inode(id)
		if err != nil {
			return err
		}
		add(kind, &i)
		kind = itemOpen
	}
	for len(dirs) > 0 {
		dir := dirs[len(dirs)-1]
		dirs = dirs[:len(dirs)-1]
		add(itemListing, &Item{Entry: Entry{ID: dir}})
		for cookie, more := uint64(0), true; more; {
			items, err := t.List(dir, cookie, walkPart)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			for i := range items {
				add(itemEntry, &items[i])
				cookie = items[i].Cookie
			}
			more = len(items) == walkPart
		}
	}
	add(itemEnd, &Item{})
	if err := w.Flush(); err != nil {
		return err
	}
	return f.Sync()
}

func appendItem(b []byte, kind byte, i *Item) []byte {
	start, s := len(b), &i.Stat
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0, kind)
	for _, n := range [...]int64{int64(i.ID), int64(s.Mode), int64(s.UID), int64(s.GID), int64(s.Rdev), s.Size, s.Atime, s.Mtime, s.Ctime} {
		b = binary.AppendVarint(b, n)
	}
	for _, text := range [...]string{i.Name, i.Target, string(i.Xattrs)} {
		b = append(binary.AppendVarint(b, int64(len(text))), text...)
	}
	body := b[start+8:]
	binary.LittleEndian.PutUint32(b[start:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[start+4:], crc32.Checksum(body, castagnoli))
	return b
}

// parseItem reads a record whose checksum is correct.
func parseItem(b []byte) (i Item) {
	number := func() int64 {
		n, size := binary.Varint(b)
		b = b[max(size, 0):]
		return n
	}
	text := func() string {
		n := number()
		n = min(max(n, 0), int64(len(b)))
		s := string(b[:n])
		b = b[n:]
		return s
	}
	i.ID = FileID(number())
	i.Stat = Stat{Mode: uint32(number()), UID: uint32(number()), GID: uint32(number()), Rdev: uint32(number()),
		Size: number(), Atime: number(), Mtime: number(), Ctime: number()}
	i.Name, i.Target, i.Xattrs, i.Type = text(), text(), []byte(text()), i.Stat.Mode&unix.S_IFMT
	return i
}

// readManifest calls fn for each record, including the last one, of kind itemEnd.
func readManifest(path string, fn func(kind byte, i *Item) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	r, le := bufio.NewReaderSize(f, 1<<16), binary.LittleEndian
	damaged := fmt.Errorf("%w: %s is invalid", ErrSnapshotDamaged, path)
	head := make([]byte, 8)
	if _, err := io.ReadFull(r, head[:4]); err != nil || string(head[:4]) != manifestMagic {
		return errors.Join(damaged, err)
	}
	for {
		if _, err := io.ReadFull(r, head); err != nil || le.Uint32(head) == 0 || le.Uint32(head) > maxItemRecord {
			return errors.Join(damaged, err)
		}
		body := make([]byte, le.Uint32(head))
		if _, err := io.ReadFull(r, body); err != nil || crc32.Checksum(body, castagnoli) != le.Uint32(head[4:]) {
			return errors.Join(damaged, err)
		}
		i := parseItem(body[1:])
		if err := fn(body[0], &i); err != nil || body[0] == itemEnd {
			return err
		}
	}
}
