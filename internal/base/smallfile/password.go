package smallfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ReadRegular reads a regular file of at most limit bytes. It does not block on a named pipe.
func ReadRegular(path string, limit int64) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Size() > limit {
		return nil, errors.Join(err, fmt.Errorf("%s is not a regular file of at most %d bytes", path, limit))
	}
	return io.ReadAll(io.LimitReader(f, limit))
}

// Password returns the first line of a database's password file.
func Password(path string) (string, error) {
	content, err := ReadRegular(path, 64<<10)
	if err != nil {
		return "", fmt.Errorf("cannot read the password file: %w", err)
	}
	line, _, _ := strings.Cut(strings.TrimPrefix(string(content), "\ufeff"), "\n")
	line = strings.TrimSpace(line)
	// PostgreSQL normalizes other characters, so the two ends could disagree about them.
	if line == "" || len(line) > 256 || strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", fmt.Errorf("the first line of %s must be a password of 1 to 256 printable ASCII characters", path)
	}
	return line, nil
}
