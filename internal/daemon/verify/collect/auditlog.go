package collect

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// record is a denial as the kernel has logged it.
type record struct {
	verify.Denial
	path             string // if the record has one
	name, dev, inode string // SELinux often logs only these
}

const (
	maxLogBytes = 4 << 20 // from the end of each audit log
	maxRecords  = 1000
)

// records returns the distinct denials of this node, latest first. The kernel sends them to auditd if that runs, and else to its own log.
func (c *collection) records() ([]record, error) {
	if module, err := c.confinement(); module == "" || err != nil {
		return nil, err
	}
	if cmdline, _ := c.text("/proc/cmdline"); slices.Contains(strings.Fields(cmdline), "audit=0") || slices.Contains(strings.Fields(cmdline), "audit=off") {
		return nil, errors.New("denials are not logged, because the kernel command line disables auditing")
	}
	read := c.kernelLog
	if c.exists("/run/auditd.pid") || c.exists("/run/audit/auditd.pid") {
		read = c.auditLog
	}
	text, err := read()
	if err != nil {
		return nil, fmt.Errorf("cannot look for denials: %w", err)
	}
	var out []record
	seen := map[record]bool{}
	for _, line := range slices.Backward(strings.Split(text, "\n")) {
		r, ok := parseRecord(line)
		key := r
		if key.At = (time.Time{}); ok && !seen[key] && len(out) < maxRecords {
			seen[key], out = true, append(out, r)
		}
	}
	return out, nil
}

func (c *collection) auditLog() (string, error) {
	conf, err := c.assignments("/etc/audit/auditd.conf")
	if err != nil {
		return "", err
	}
	if strings.EqualFold(conf["write_logs"], "no") {
		return "", errors.New("auditd writes no log (write_logs in /etc/audit/auditd.conf)")
	}
	path := c.Root + cmp.Or(conf["log_file"], "/var/log/audit/audit.log")
	rotated, _ := tail(path + ".1") // it need not exist
	current, err := tail(path)
	return rotated + current, err
}

func tail(path string) (string, error) {
	f, err := open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(io.NewSectionReader(f, max(0, size-maxLogBytes), maxLogBytes))
	return string(b), err
}

// kernelLog does not use os.File, which would wait for new messages.
func (c *collection) kernelLog() (string, error) {
	fd, err := unix.Open(c.Root+"/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("open /dev/kmsg: %w", err)
	}
	defer unix.Close(fd)
	var text []byte
	buf := make([]byte, 8192)
	for range 200_000 { // each read returns one message
		switch n, err := unix.Read(fd, buf); {
		case err == unix.EAGAIN || n == 0:
			return string(text), nil
		case err == nil:
			if text = append(text, buf[:n]...); len(text) > 2*maxLogBytes {
				text = text[len(text)-maxLogBytes:]
			}
		case err != unix.EPIPE && err != unix.EINTR: // EPIPE: the next message has been overwritten
			return "", fmt.Errorf("read /dev/kmsg: %w", err)
		}
	}
	return "", errors.New("the kernel log has too many messages")
}

var (
	// recordStart matches in the audit log and in /dev/kmsg. It is anchored, because other records quote what users have typed.
	recordStart = lazyregexp.New(`^(?:(?:node=\S+ )?type=AVC msg=|[0-7],[^;]*;audit: type=1400 )audit\((\d+)\.(\d+):\d+\): (?:avc: +denied +\{ ([^}]+) \}|apparmor="DENIED")`)
	recordField = lazyregexp.New(`(\w+)=("[^"]*"|\S+)`)
)

func parseRecord(line string) (r record, ok bool) {
	line, _, _ = strings.Cut(line, "\x1d") // auditd appends its interpretation
	start := recordStart.FindStringSubmatch(line)
	if start == nil {
		return r, false
	}
	f := map[string]string{}
	for _, field := range recordField.FindAllStringSubmatch(line[len(start[0]):], -1) {
		key, value := field[1], field[2]
		// The kernel writes a name in hexadecimal if it contains a space, a quote or anything but ASCII.
		if plain, err := hex.DecodeString(value); err == nil && slices.Contains([]string{"comm", "name", "path", "profile"}, key) {
			value = string(plain)
		}
		f[key] = strings.Trim(value, `"`)
	}
	seconds, _ := strconv.ParseInt(start[1], 10, 64)
	millis, _ := strconv.ParseInt(start[2], 10, 64)
	r.At, r.Program = time.UnixMilli(1000*seconds+millis), f["comm"]
	if start[3] == "" {
		r.Module, r.Domain, r.Access, r.Disconnected = verify.AppArmor, f["profile"], f["operation"], strings.Contains(f["info"], "disconnected path")
		if mask := f["denied_mask"]; mask != "" {
			r.Access += " (" + mask + ")"
		}
		if r.path = f["name"]; r.Disconnected && r.path != "" {
			r.path = "/" + r.path
		}
		r.Object = cmp.Or(r.path, f["capname"], strings.TrimSpace(f["family"]+" "+f["sock_type"]), f["peer"], "an unnamed object")
		return r, true
	}
	r.Module, r.Access, r.Class, r.Permissive = verify.SELinux, strings.ReplaceAll(start[3], " ", ", "), f["tclass"], f["permissive"] == "1"
	r.Domain, r.Type = typeOf(f["scontext"]), typeOf(f["tcontext"])
	r.path, r.name, r.dev, r.inode = f["path"], f["name"], f["dev"], f["ino"]
	switch port := cmp.Or(f["src"], f["dest"]); {
	case r.path != "":
		r.Object = r.path
	case r.name != "" && r.inode != "":
		r.Object = fmt.Sprintf("%q, inode %s of %s", r.name, r.inode, r.dev)
	case port != "":
		number, _ := strconv.ParseUint(port, 10, 16) // the kernel writes a number
		r.Object, r.Port = "port "+port, uint16(number)
	default:
		r.Object = strings.TrimSpace(r.Class + " " + r.name)
	}
	return r, true
}

// typeOf returns the type in an SELinux label.
func typeOf(label string) string {
	if parts := strings.Split(label, ":"); len(parts) > 2 {
		return parts[2]
	}
	return label
}
