package postgres

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hanode/hanode/internal/base/boottime"
)

// LoadCommand is the word behind which LoadMain is reached.
const LoadCommand = "postgres-load"

// LoadTable makes the table that LoadMain fills. Each row has its mark twice: one of the two stands
// whole in the write-ahead log, wherever a page of that ends.
const LoadTable = "create table if not exists marks (mark text, again text)"

const loadScript = "\\set n :n + 1\ninsert into marks values ('<:run-:client_id-:n>', '<:run-:client_id-:n>');\n"

// LoadMain runs pgbench at a steady rate whenever the database can be reached, until it is killed.
// It writes a line for each commit, as a clerk does: the row's mark, and twice the time of the commit.
func LoadMain(args []string, stderr io.Writer) int {
	b := bench{}
	fs := flag.NewFlagSet(LoadCommand, flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&b.bin, "bin", "", "directory of the PostgreSQL binaries")
	fs.StringVar(&b.host, "host", "", "address of the service")
	fs.IntVar(&b.port, "port", 5432, "port of the service")
	fs.StringVar(&b.run, "run", "r", "letters that identify the rows written by this client")
	rate := fs.Int("rate", 20, "transactions per second")
	out := fs.String("out", "", "file in which to record committed transactions")
	if err := fs.Parse(args); err != nil || b.host == "" {
		return 2
	}
	fmt.Fprintln(stderr, "postgres load:", b.load(*rate, *out, stderr))
	return 1
}

func (b *bench) load(rate int, out string, stderr io.Writer) error {
	f, err := os.Create(out)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.WriteFile(out+".sql", []byte(loadScript), 0o600); err != nil {
		return err
	}
	// pgbench writes its log when it ends, so it has to notice a server that has vanished.
	server := fmt.Sprintf("host=%s port=%d user=postgres dbname=postgres sslmode=disable gssencmode=disable connect_timeout=2 "+
		"keepalives_idle=1 keepalives_interval=1 tcp_user_timeout=2000", b.host, b.port)
	for turn := 0; ; turn++ {
		run, prefix := fmt.Sprint(b.run, turn), out+".log"
		cmd := exec.Command(filepath.Join(b.bin, "pgbench"), "-n", "-c", "2", "-T", "3", "-R", strconv.Itoa(rate), "-f", out+".sql",
			"-D", "n=0", "-D", "run="+run, "-l", "--log-prefix="+prefix, server)
		cmd.Stderr = stderr
		broke := cmd.Run() != nil
		var marks []string
		times, err := readLogs(prefix, func(client, n int) { marks = append(marks, fmt.Sprintf("<%s-%d-%d>", run, client, n)) })
		if err != nil {
			return err
		}
		var lines bytes.Buffer
		wall, boot := time.Now(), boottime.Now()
		for i, mark := range marks {
			fmt.Fprintf(&lines, "%s %d %[2]d\n", mark, int64(boot.Add(times[i].Sub(wall))))
		}
		if _, err := lines.WriteTo(f); err != nil {
			return err
		}
		logs, _ := filepath.Glob(prefix + "*") // readLogs has tried the pattern
		for _, log := range logs {
			if err := os.Remove(log); err != nil {
				return err
			}
		}
		for broke {
			time.Sleep(200 * time.Millisecond)
			if c, err := net.DialTimeout("tcp", net.JoinHostPort(b.host, strconv.Itoa(b.port)), 200*time.Millisecond); err == nil {
				broke = c.Close() != nil
			}
		}
	}
}
