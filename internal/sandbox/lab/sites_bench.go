package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/daemons"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// siteBench is the command `demo sites`.
type siteBench struct {
	Config
	first, worlds     int
	mib               int64
	postgres, farPair bool
	group             bool
	released          string
	progress, file    io.Writer

	mu      sync.Mutex
	runs    []SiteRun
	fileErr error
}

func runSites(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	b, all := &siteBench{progress: stdout, file: io.Discard}, append([]*siteRow{quietRow}, siteRows()...)
	fs := flag.NewFlagSet("demo sites", flag.ContinueOnError)
	usage := developerUsage[sitesWord] + fmt.Sprintf("\nScenarios:\n  %-13s %-10s %s\n", "ROW", "GROUP", "DESCRIPTION")
	for _, row := range all {
		usage += fmt.Sprintf("  %-13s %-10s %s\n", row.name, row.stage.group, row.title)
	}
	names := fs.String("rows", "", "comma-separated rows (scenarios) or groups to run (default: all)")
	out := fs.String("out", "", "file to which a line of JSON is written after each run")
	fs.IntVar(&b.Runs, "runs", 20, "number of runs per row")
	fs.IntVar(&b.first, "first", 1, "number of the first run, which is also its random seed")
	fs.IntVar(&b.worlds, "worlds", 0, "number of sandboxes to run in parallel (default: 2 to 5, depending on the row)")
	fs.Int64Var(&b.mib, "mib", 1024, "amount of data to write before a failback, in MiB")
	fs.BoolVar(&b.postgres, "postgres", true, "also run PostgreSQL under load from pgbench")
	fs.BoolVar(&b.farPair, "pair", false, "give the site lyon two nodes and a witness instead of one node")
	fs.BoolVar(&b.group, "group", false, "make the services one group, with Apache and an application server in front of PostgreSQL (only with --rows faults, or rows of that kind)")
	fs.StringVar(&b.released, "released", "", "directory with the hanode and witness binaries of a release that predates sites")
	fs.StringVar(&b.Profile, "profile", "", "timing profile (default fast for the group local, otherwise normal)")
	fs.StringVar(&b.Hanode, "hanode", "", "hanode binary to test (default: this binary)")
	fs.BoolVar(&b.Keep, "keep", false, "keep the directory of each sandbox in which a run failed")
	if status, ok := parseFlags(fs, args, usage, stdout, stderr); !ok {
		return status
	}
	rows, err := chooseRows(all, words(*names))
	if err == nil && (b.Runs < 1 || b.worlds < 0 || b.mib < 1) {
		err = errors.New("--runs and --mib must be at least 1, and --worlds must not be negative")
	}
	if err = cmp.Or(err, b.check(rows)); err != nil {
		fmt.Fprintln(stderr, "demo sites:", err)
		return 2
	}
	if *out != "" {
		f, err := os.Create(*out)
		if err != nil {
			fmt.Fprintln(stderr, "demo sites:", err)
			return 2
		}
		defer f.Close()
		b.file = f
	}
	begin := time.Now()
	b.measure(ctx, rows)
	passed := printSiteTable(stdout, rows, b.runs, b.Runs)
	if b.fileErr != nil {
		fmt.Fprintln(stderr, "demo sites:", b.fileErr)
	}
	verdict, status := "PASS", 0
	if !passed || b.fileErr != nil {
		verdict, status = "FAIL", 1
	}
	fmt.Fprintf(stdout, "\nResult after %v: %s\n", time.Since(begin).Round(time.Second), verdict)
	return status
}

func chooseRows(all []*siteRow, names []string) ([]*siteRow, error) {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(r *siteRow) bool { return r.name == name || r.stage.group == name }) {
			return nil, fmt.Errorf("unknown row %q; see --help for the list", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(r *siteRow) bool {
		return (len(names) > 0 || r.stage.group == extraGroup) && !slices.Contains(names, r.name) && !slices.Contains(names, r.stage.group)
	}), nil
}

// check refuses at the start what could not be measured later.
func (b *siteBench) check(rows []*siteRow) (err error) {
	if b.Config, err = b.complete(); err != nil {
		return err
	}
	switch missing := daemons.Missing(daemons.NamedProgram, daemons.BIRDProgram); {
	case world.Privileged(b.Self) != world.Full:
		return errors.New("this command must be run as root")
	case b.postgres && postgres.Find() == "":
		return errors.New("PostgreSQL is not installed; install it, or use --postgres=false")
	case b.group && (!b.postgres || slices.ContainsFunc(rows, func(r *siteRow) bool { return r.stage.group != "faults" })):
		return errors.New("--group requires PostgreSQL, and supports only the rows that --rows faults selects")
	case b.group && daemons.Missing(apacheProgram) != "":
		return errors.New("--group requires " + apacheProgram + "; install Apache (Debian package: apache2)")
	case missing != "" && slices.ContainsFunc(rows, func(r *siteRow) bool { return r.stage.names }):
		return errors.New(missing + "; install it, or use --rows to skip the row \"names\"")
	case b.released == "" && slices.Contains(rows, quietRow):
		return errors.New("the row no-sites requires --released DIR; specify it, or use --rows to skip that row")
	}
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}
	for _, row := range rows { // three copies and their journals lie in memory
		needs, has := 8*b.mib*int64(cmp.Or(b.worlds, row.stage.worlds)), int64(machine.Totalram)*int64(machine.Unit)>>20
		if strings.HasPrefix(row.name, "failback") && needs > has*3/4 {
			return fmt.Errorf("the row %s needs %d MiB of this machine's %d MiB of memory; use --worlds 1 or a smaller --mib", row.name, needs, has)
		}
	}
	b.released, err = filepath.Abs(b.released)
	return err
}

type siteJob struct {
	row *siteRow
	run int
}

// measure takes one stage after the other. Within a stage each row has its first run before any
// has its second, so that a measurement that is cut short has seen all of them.
func (b *siteBench) measure(ctx context.Context, rows []*siteRow) {
	for i, row := range rows {
		if row == quietRow {
			if err := b.measureQuiet(ctx); err != nil {
				b.record(SiteRun{Row: row.name, Problems: []string{err.Error()}})
			}
		}
		if row == quietRow || i > 0 && rows[i-1].stage == row.stage {
			continue
		}
		jobs := make(chan siteJob, b.Runs*len(rows))
		for run := range b.Runs {
			for _, r := range rows {
				if r.stage == row.stage {
					jobs <- siteJob{r, b.first + run}
				}
			}
		}
		close(jobs)
		var worlds sync.WaitGroup
		for range cmp.Or(b.worlds, row.stage.worlds) {
			worlds.Go(func() {
				for job := range jobs {
					if ctx.Err() != nil || !b.inOneWorld(ctx, job, jobs) {
						return
					}
				}
			})
		}
		worlds.Wait()
	}
}

// inOneWorld does jobs until one fails or none is left. It says whether the world came up.
func (b *siteBench) inOneWorld(ctx context.Context, job siteJob, jobs <-chan siteJob) (cameUp bool) {
	set := job.row.stage.siteSetting
	set.group = b.group
	if set.farPair, set.profile = b.farPair, cmp.Or(b.Profile, set.profile); b.postgres {
		set.postgres = postgres.Find()
	}
	w := openSites(ctx, b.Config, set)
	cameUp, failed := w.err == nil, false
	for more := true; more; job, more = <-jobs {
		r := w.play(job.row, job.run, b.mib<<20)
		if ctx.Err() != nil {
			break
		}
		if failed = len(r.Problems) > 0; failed && b.Keep && w.bed != nil {
			r.fail("the logs are in %s", w.bed.world.Dir())
		}
		if b.record(r); failed {
			break
		}
	}
	err := w.close()
	if b.Keep && !failed && w.bed != nil {
		err = errors.Join(err, world.RemoveAll(w.bed.world.Dir()))
	}
	if err != nil {
		fmt.Fprintln(b.progress, "Cannot clean up a sandbox:", err)
	}
	return cameUp
}

func (b *siteBench) record(r SiteRun) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.runs = append(b.runs, r)
	b.fileErr = cmp.Or(b.fileErr, json.NewEncoder(b.file).Encode(r))
	r.printShort(b.progress)
}

// sitesAct is the last act of the demonstration.
func sitesAct(ctx context.Context, cfg Config, r *Report, out io.Writer) {
	if world.Privileged(cfg.Self) != world.Full {
		r.NotShown = append(r.NotShown, "the loss of a whole site (requires root)")
		return
	}
	fmt.Fprintf(out, "\nDisaster recovery: two sites, paris and lyon, are 50 ms apart and share an arbiter. All of paris fails during 2 MB/s of writes.\n"+
		"The services fail over to lyon after %v (site_timeout). Then paris recovers, and they fail back.\n", shortTicket)
	b := &siteBench{Config: cfg, first: 1, postgres: postgres.Find() != "", progress: out, file: io.Discard}
	b.Runs = 1
	stage := &siteStage{worlds: 1, siteSetting: siteSetting{ticket: shortTicket, writes: 10 * time.Millisecond}}
	b.measure(ctx, []*siteRow{{name: "site-dead", stage: stage, distance: 50 * time.Millisecond, play: func(p *sitePlay) {
		p.underLoad()
		p.siteDies()
	}}})
	r.Sites = b.runs
	for _, run := range b.runs {
		for _, problem := range run.Problems {
			r.Problems = append(r.Problems, run.Row+": "+problem)
		}
	}
}
