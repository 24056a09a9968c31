package operator

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	lifeWriterCommand = "operator-life-writer"
	readCommand       = "operator-read"

	// Files in the scenario's directory. While quietFile or floodFile exists, it applies to this service too.
	ledgerFile    = "ledger"    // one event per line
	overwriteFile = "overwrite" // the service overwrites pinnedFile in each volume, then removes this file

	// Files in each volume.
	oncePrefix = "once-"  // written once
	pinnedFile = "pinned" // overwritten in place, always with the same size and modification time

	damaged      = "damaged"  // in place of the ID of a write
	operatorName = "operator" // in place of the node, for the files of a directory that is then adopted
)

// Kinds of events.
const (
	eventStart    = "start"    // a process of the service has started
	eventAlive    = "alive"    // it has completed a round of writes
	eventIdle     = "idle"     // it has seen quietFile
	eventBegin    = "begin"    // it is about to write a file
	eventReturned = "returned" // that write has succeeded, without fsync
	eventSynced   = "synced"   // the fsync of the file and its directory has succeeded
	eventOff      = "off"      // the node's disks are about to fail, so its later reports prove nothing
	eventOn       = "on"       // the node boots
)

// event is a line of the ledger, which is outside the hosts' disks.
type event struct {
	Kind, Node       string
	At               time.Time
	Epoch            uint64   `json:",omitempty"`
	Volumes          []string `json:",omitempty"`
	ID, Volume, File string   `json:",omitempty"`
	Over             []string `json:",omitempty"` // the writes that the file contained before
}

func record(dir string, e event) error {
	f, err := os.OpenFile(filepath.Join(dir, ledgerFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	e.At = time.Now()
	line, _ := json.Marshal(e)              // plain data cannot fail
	_, err = fmt.Fprintf(f, "\n%s\n", line) // the first newline ends a line that a kill has cut short
	return errors.Join(err, f.Close())
}

func mountPoint(volume string) string { return "/srv/" + volume }

// sizeOf is the size of a file, which depends only on its name.
func sizeOf(file string) int {
	if file == bulkFile {
		return 1 << 20
	}
	sum := int(crc32.ChecksumIEEE([]byte(file)))
	return sum%3*blockBytes + 100 + sum%3900
}

// blockOf is what a write puts at an offset of a file. Each block names its write and its position.
func blockOf(id, file string, at int) []byte {
	line := fmt.Appendf(nil, "%s %s %d\n", id, file, at)
	return bytes.Repeat(line, blockBytes/len(line)+1)[:min(blockBytes, sizeOf(file)-at)]
}

// writesIn checks every byte of a file, and returns the writes that its blocks come from.
func writesIn(file string, content []byte) (ids []string) {
	if len(content) != sizeOf(file) {
		return []string{damaged}
	}
	for at := 0; at < len(content); at += blockBytes {
		block := content[at:min(at+blockBytes, len(content))]
		word, _, _ := bytes.Cut(block, []byte(" "))
		id := string(word)
		if !bytes.Equal(block, blockOf(id, file, at)) {
			id = damaged
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// files maps the names in one directory to the writes that they contain.
type files map[string][]string

func readFiles(dir string) (files, error) {
	entries, err := os.ReadDir(dir)
	found := files{}
	for _, e := range entries {
		if name := e.Name(); strings.HasPrefix(name, oncePrefix) || name == pinnedFile || name == bulkFile {
			content, readErr := os.ReadFile(filepath.Join(dir, name))
			if found[name] = writesIn(name, content); err == nil {
				err = readErr
			}
		}
	}
	return found, err
}

// runRead prints the files of a directory. It runs on a host, where a volume can block it.
func runRead(dir string) error {
	found, err := readFiles(dir)
	return errors.Join(err, json.NewEncoder(os.Stdout).Encode(found))
}

// author writes files, and records each write in the ledger. It does nothing after its first error.
type author struct {
	dir, node, run string
	n              int
	err            error
}

func newAuthor(dir, node string) *author {
	return &author{dir: dir, node: node, run: node + "-" + strconv.FormatInt(time.Now().UnixMicro()%1e10, 36)}
}

func (a *author) record(e event) {
	if e.Node = a.node; a.err == nil {
		a.err = record(a.dir, e)
	}
}

// write fills a file below root. If file is empty, it creates a new one.
func (a *author) write(root, volume, file string, sync bool) {
	a.n++
	e := event{Kind: eventBegin, ID: writeName(a.run, a.n), Volume: volume, File: file}
	if file == "" {
		e.File = oncePrefix + e.ID
	} else if old, err := os.ReadFile(filepath.Join(root, file)); err == nil {
		e.Over = writesIn(file, old)
	} else if !errors.Is(err, os.ErrNotExist) {
		a.err = err
	}
	if a.record(e); a.err == nil {
		a.err = fill(root, e.File, e.ID, sync)
	}
	if sync {
		a.record(event{Kind: eventSynced, ID: e.ID})
	} else {
		a.record(event{Kind: eventReturned, ID: e.ID})
	}
}

func fill(root, file, id string, sync bool) error {
	content := make([]byte, 0, sizeOf(file))
	for len(content) < cap(content) {
		content = append(content, blockOf(id, file, len(content))...)
	}
	f, err := os.OpenFile(filepath.Join(root, file), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil && file == pinnedFile {
		err = os.Chtimes(f.Name(), time.Time{}, time.Unix(1e9, 0))
	}
	if err == nil && sync {
		err = errors.Join(f.Sync(), syncDir(root))
	}
	return errors.Join(err, f.Close())
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}

// runLifeWriter is the service of a lifecycle scenario. Its argument lists the scenario's directory and the volumes.
func runLifeWriter(arg string) error {
	words := filepath.SplitList(arg)
	dir, volumes := words[0], words[1:]
	epoch, err := strconv.ParseUint(os.Getenv("HANODE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("HANODE_EPOCH: %w", err)
	}
	a := newAuthor(dir, os.Getenv("HANODE_NODE"))
	a.record(event{Kind: eventStart, Epoch: epoch})
	for round, tick := 0, time.Tick(writeEvery); a.err == nil; <-tick {
		if exists(dir, quietFile) {
			a.record(event{Kind: eventIdle, Volumes: volumes})
			continue
		}
		overwrite, flood := exists(dir, overwriteFile), exists(dir, floodFile)
		for i, v := range volumes {
			if overwrite || round == 0 && !exists(mountPoint(v), pinnedFile) {
				a.write(mountPoint(v), v, pinnedFile, true)
			}
			if i != round%len(volumes) {
				continue
			}
			a.write(mountPoint(v), v, "", round%5 != 4)
			for n := 0; flood && n < 3*journalMiB && a.err == nil; n++ {
				a.write(mountPoint(v), v, bulkFile, true)
			}
		}
		for request, done := range map[string]bool{overwriteFile: overwrite, floodFile: flood} {
			if done && a.err == nil {
				_ = os.Remove(filepath.Join(dir, request)) // the scenario may have given up and removed it
			}
		}
		a.record(event{Kind: eventAlive, Volumes: volumes})
		round++
	}
	return a.err
}
