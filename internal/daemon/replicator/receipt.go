package replicator

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/native"
)

// receipt is a native.Receipt and its file. Reading it never waits for the disk.
type receipt struct {
	path string

	writing sync.Mutex // held while the file is written
	saved   native.Receipt

	mu    sync.Mutex
	value native.Receipt
}

func (r *receipt) load(path string) error {
	r.path = path
	content, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var value native.Receipt
	if err == nil {
		if err = json.Unmarshal(content, &value); err == nil {
			r.value, r.saved = value, value
		}
	}
	return err
}

func (r *receipt) get() native.Receipt {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.value
}

// note makes a change that a crash may undo.
func (r *receipt) note(change func(*native.Receipt)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.value)
}

// store makes a change durably, or not at all. It must not run at the same time as note.
func (r *receipt) store(change func(*native.Receipt)) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	next := r.get()
	change(&next)
	if err := r.write(next); err != nil {
		return err
	}
	r.note(func(x *native.Receipt) { *x = next })
	return nil
}

// flush saves the changes of note.
func (r *receipt) flush() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if value := r.get(); value != r.saved {
		return r.write(value)
	}
	return nil
}

func (r *receipt) write(value native.Receipt) error {
	content, err := json.Marshal(value)
	dir := filepath.Dir(r.path)
	if err == nil && os.Mkdir(dir, 0o700) == nil {
		err = smallfile.SyncDir(filepath.Dir(dir))
	}
	if err == nil {
		err = smallfile.Update(r.path, content)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", r.path, err)
	}
	r.saved = value
	return nil
}
