package power

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

const maxSecrets = 16 << 10

var paramRE = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_-]*$`)

// readSecrets reads a file of name=value lines. No error contains any of its content.
func readSecrets(path string) (map[string]string, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return nil, fmt.Errorf("cannot read the secrets file: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("cannot read the secrets file: %w", err)
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o077 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return nil, fmt.Errorf("the secrets file %s must be a regular file that belongs to root and has mode 600", path)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxSecrets+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the secrets file: %w", err)
	}
	if len(text) > maxSecrets {
		return nil, fmt.Errorf("the secrets file %s is larger than %s", path, human.Bytes(maxSecrets))
	}
	secrets := map[string]string{}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if name = strings.TrimSpace(name); !ok || !paramRE.MatchString(name) || strings.ContainsAny(value, "\r\x00") {
			return nil, fmt.Errorf("line %d of the secrets file %s is not of the form name=value", i+1, path)
		}
		if slices.Contains([]string{"action", "option", "plug", "port", "nodename", "missing_as_off"}, strings.ReplaceAll(name, "-", "_")) {
			return nil, fmt.Errorf("line %d of the secrets file %s sets %s, which is not allowed there", i+1, path, name)
		}
		secrets[name] = strings.TrimSpace(value)
	}
	return secrets, nil
}

// redact replaces every secret in an agent's output. Agents strip the quotes of a value, and long output ends in the middle of one.
func redact(text string, secrets map[string]string) string {
	values := slices.SortedFunc(maps.Values(secrets), func(a, b string) int { return len(b) - len(a) })
	for _, v := range values {
		if v = strings.Trim(v, `"`); v == "" {
			continue
		}
		text = strings.ReplaceAll(text, v, "***")
		for n := min(len(v)-1, len(text)); n > 2; n-- {
			if rest, ok := strings.CutSuffix(text, v[:n]); ok {
				text = rest + "***"
				break
			}
		}
	}
	return text
}
