package operator

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

// The service writes one small file for each write, and overwrites one large file to fill the journal.
const (
	volumePath = "/srv/db"
	writesDir  = "writes"
	bulkFile   = "bulk"
	bulkBytes  = 4 << 20
	blockBytes = 4096
	writeEvery = 250 * time.Millisecond
)

// Files in the scenario's directory, which all hosts see.
const (
	acksFile  = "acks"  // the service appends an ack for each write
	quietFile = "quiet" // while it exists, the service writes only once after its start
	floodFile = "flood" // the service writes so many MiB, then removes the file
)

// writePattern matches the content of a write: its name, and the generation of the bulk file at that time.
var writePattern = regexp.MustCompile(`acknowledged-write (\S+) bulk (\d+)\n`)

// ack reports a write whose fsync has returned.
type ack struct {
	Run       string // one process of the service
	Node      string
	N         int // from 1
	Began, At time.Time
	Found     []string `json:",omitempty"` // in the first ack: the writes that the volume had at the start
	Damage    string   `json:",omitempty"` // in the first ack: why the bulk file does not match them
}

func (a ack) name() string { return writeName(a.Run, a.N) }

func writeName(run string, n int) string { return run + "." + strconv.Itoa(n) }

// runWriter is the service. It exits at the first error, so that the writes of a run have no gaps.
func runWriter(dir string) error {
	node, err := os.Hostname()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(dir, acksFile), os.O_WRONLY|os.O_APPEND, 0)
	if _, hidden := os.Stat(dir); errors.Is(hidden, fs.ErrNotExist) { // the sandbox of a drill has its own /tmp
		log, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	}
	if err != nil {
		return err
	}
	defer log.Close()
	a := ack{Run: node + "-" + strconv.FormatInt(time.Now().UnixMicro()%1e10, 36), Node: node}
	var generation uint64
	if a.Found, generation, err = readWrites(volumePath); err != nil {
		return err
	}
	if a.Damage, err = checkBulk(volumePath, generation); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(volumePath, writesDir), 0o755); err != nil {
		return err
	}
	extras, err := mountedExtras()
	if err != nil {
		return err
	}
	a.Damage += checkExtras(extras)
	write := func() error {
		a.N, a.Began = a.N+1, time.Now()
		if err := writeExtras(extras, a.name()); err != nil {
			return err
		}
		if err := writeSynced(filepath.Join(volumePath, writesDir, a.name()), fmt.Appendf(nil, "acknowledged-write %s bulk %d\n", a.name(), generation)); err != nil {
			return err
		}
		a.At = time.Now()
		line, _ := json.Marshal(a)                 // plain data cannot fail
		_, err := fmt.Fprintf(log, "\n%s\n", line) // the first newline ends a line that a kill has cut short
		a.Found, a.Damage = nil, ""
		return err
	}
	for tick := time.Tick(writeEvery); ; <-tick {
		if _, err := os.Stat(filepath.Join(dir, quietFile)); err == nil && a.N > 0 {
			continue
		}
		if err := write(); err != nil {
			return err
		}
		text, _ := os.ReadFile(filepath.Join(dir, floodFile)) // it is usually absent
		mib, _ := strconv.Atoi(string(text))
		for range mib << 20 / bulkBytes {
			generation++
			if err := writeSynced(filepath.Join(volumePath, bulkFile), bulkOf(generation)); err != nil {
				return err
			}
			if err := write(); err != nil {
				return err
			}
		}
		if mib > 0 {
			_ = os.Remove(filepath.Join(dir, floodFile)) // the scenario may have given up and removed it
		}
	}
}

func writeSynced(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

func bulkOf(generation uint64) []byte {
	b := make([]byte, bulkBytes)
	for at := 0; at < len(b); at += blockBytes {
		binary.BigEndian.PutUint64(b[at:], generation)
	}
	return b
}

// readWrites lists the complete writes below root, and the newest generation of the bulk file that they mention.
func readWrites(root string) (names []string, generation uint64, err error) {
	entries, err := os.ReadDir(filepath.Join(root, writesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, err
	}
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(root, writesDir, e.Name()))
		if err != nil {
			return nil, 0, err
		}
		if m := writePattern.FindSubmatch(content); m != nil && string(m[1]) == e.Name() {
			g, _ := strconv.ParseUint(string(m[2]), 10, 64) // the pattern matched digits
			names, generation = append(names, e.Name()), max(generation, g)
		}
	}
	return names, generation, nil
}

// checkBulk reports a block that is neither of the given generation nor of the next one, which may have been in progress.
func checkBulk(root string, generation uint64) (damage string, err error) {
	b, err := os.ReadFile(filepath.Join(root, bulkFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for at := 0; at < bulkBytes; at += blockBytes {
		var g uint64
		if at+8 <= len(b) {
			g = binary.BigEndian.Uint64(b[at:])
		}
		if g != generation && g != generation+1 {
			return fmt.Sprintf("block %d of the bulk file is of generation %d, but the newest write follows generation %d", at/blockBytes, g, generation), nil
		}
	}
	return "", nil
}
