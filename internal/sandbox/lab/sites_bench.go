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
	released          string
	progress, file    io.Writer

	mu      sync.Mutex
	runs    []SiteRun
	fileErr error
}

func runSites(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	b, all := &siteBench{progress: stdout, file: io.Discard}, append([]*siteRow{quietRow}, siteRows()...)
	fs := flag.NewFlagSet("demo sites", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Usage = func() {
		fmt.Fprintf(stderr, "Measures two sites and an arbiter. Ends with status 1 if a promise is broken or a target missed.\n\n%-13s %s\n", "ROW", "GROUP")
		for _, row := range all {
			fmt.Fprintf(stderr, "%-13s %-10s %s\n", row.name, row.stage.group, row.title)
		}
		fs.PrintDefaults()
	}
	names := fs.String("rows", "", "rows or groups, separated by commas; all")
	out := fs.String("out", "", "file that gets a line of JSON after each run")
	fs.IntVar(&b.Runs, "runs", 20, "of each row")
	fs.IntVar(&b.first, "first", 1, "number of the first run, which is the seed of its chances")
	fs.IntVar(&b.worlds, "worlds", 0, "how many run side by side; 2 to 5, by the row")
	fs.Int64Var(&b.mib, "mib", 1024, "what is written before a failback")
	fs.BoolVar(&b.postgres, "postgres", true, "PostgreSQL under pgbench goes through each run too")
	fs.BoolVar(&b.farPair, "pair", false, "lyon has two nodes and a witness, instead of one node")
	fs.StringVar(&b.released, "released", "", "directory with hanode and witness of a release without sites")
	fs.StringVar(&b.Profile, "profile", "", "fast for the group local, else normal")
	fs.StringVar(&b.Hanode, "hanode", "", "the binary under test; this one")
	fs.BoolVar(&b.Keep, "keep", false, "leave the directory of each world in which a run failed")
	if fs.Parse(args) != nil {
		return 2
	}
	rows, err := chooseRows(all, words(*names))
	if err == nil && (fs.NArg() > 0 || b.Runs < 1 || b.worlds < 0 || b.mib < 1) {
		err = errors.New("it takes flags only, and their numbers are 1 or more")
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
	fmt.Fprintf(stdout, "\nVerdict after %v: %s\n", time.Since(begin).Round(time.Second), verdict)
	return status
}

func chooseRows(all []*siteRow, names []string) ([]*siteRow, error) {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(r *siteRow) bool { return r.name == name || r.stage.group == name }) {
			return nil, fmt.Errorf("there is no row %q: --help lists them", name)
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
		return errors.New("run it as root")
	case b.postgres && postgres.Find() == "":
		return errors.New("there is no PostgreSQL: install it, or give --postgres=false")
	case missing != "" && slices.ContainsFunc(rows, func(r *siteRow) bool { return r.stage.names }):
		return errors.New(missing + ": install it, or choose --rows without names")
	case b.released == "" && slices.Contains(rows, quietRow):
		return errors.New("the row no-sites needs --released DIR: give that, or choose other --rows")
	}
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}
	for _, row := range rows { // three copies and their journals lie in memory
		needs, has := 8*b.mib*int64(cmp.Or(b.worlds, row.stage.worlds)), int64(machine.Totalram)*int64(machine.Unit)>>20
		if strings.HasPrefix(row.name, "failback") && needs > has*3/4 {
			return fmt.Errorf("the row %s needs %d of this machine's %d MiB of memory: give --worlds 1, or a smaller --mib", row.name, needs, has)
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
			r.fail("its logs are in %s", w.bed.world.Dir())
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
		fmt.Fprintln(b.progress, "A world was not cleared away:", err)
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
		r.NotShown = append(r.NotShown, "not root: the loss of a whole site")
		return
	}
	fmt.Fprintf(out, "\nNow two sites, paris and lyon, 50 ms apart, and an arbiter. All of paris dies under 2 MB/s of writes.\n"+
		"lyon may take over after %v (site_timeout); then paris returns and gets the services back.\n", shortTicket)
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
