package jobs

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// store keeps the reports of this node, as SERVICE/KIND.NAME/ID.json. An ID begins with its time, so the names sort by age.
type store struct{ dir string }

func (s store) dirOf(k Key) string { return filepath.Join(s.dir, k.Service, string(k.Kind)+"."+k.Name) }

// write saves a report, and deletes the oldest ones of the same job beyond the limit.
func (s store) write(k Key, r *api.JobReport) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dirOf(k), 0o700); err != nil {
		return err
	}
	own := filepath.Join(s.dirOf(k), r.ID+".json")
	others := slices.DeleteFunc(filesIn(s.dirOf(k), 0), func(path string) bool { return path == own })
	for _, path := range others[:max(0, len(others)+1-cluster.MaxJobReports)] {
		_ = os.Remove(path) // the next write tries again
	}
	return smallfile.Replace(own, text, 0o600)
}

// filesIn lists the reports that are depth directories below dir, in the order of their paths.
func filesIn(dir string, depth int) (out []string) {
	entries, _ := os.ReadDir(dir) // it does not exist before the first run
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); depth > 0 {
			out = append(out, filesIn(path, depth-1)...)
		} else if strings.HasSuffix(path, ".json") {
			out = append(out, path)
		}
	}
	return out
}

func readReport(path string) (*api.JobReport, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(api.JobReport)
	return r, json.Unmarshal(text, r)
}

func (s store) read(k Key, id string) (*api.JobReport, error) {
	return readReport(filepath.Join(s.dirOf(k), filepath.Base(id)+".json"))
}

// list returns the newest reports that match. The query is compared with names, and never becomes a path.
func (s store) list(q api.JobQuery) (out []api.JobReport) {
	matches := func(want, have string) bool { return want == "" || want == have }
	paths := slices.DeleteFunc(filesIn(s.dir, 2), func(path string) bool {
		job := filepath.Dir(path)
		kind, name, _ := strings.Cut(filepath.Base(job), ".")
		return !matches(q.Service, filepath.Base(filepath.Dir(job))) || !matches(q.Kind, kind) || !matches(q.Name, name) || !matches(q.ID, strings.TrimSuffix(filepath.Base(path), ".json"))
	})
	slices.SortFunc(paths, func(a, b string) int { return strings.Compare(filepath.Base(b), filepath.Base(a)) })
	const sameSecond = 16 // IDs do not order the runs of one second
	for _, path := range paths[:min(len(paths), q.Limit+sameSecond)] {
		if r, err := readReport(path); err == nil {
			if q.ID == "" {
				r.Checks, r.Output, r.Untested = nil, nil, nil
			}
			out = append(out, *r)
		}
	}
	return newestFirst(out, q.Limit)
}

func newestFirst(all []api.JobReport, limit int) []api.JobReport {
	slices.SortFunc(all, func(a, b api.JobReport) int {
		return cmp.Or(b.Started.Compare(a.Started.Time), strings.Compare(b.ID, a.ID))
	})
	return all[:min(len(all), limit)]
}

// markInterrupted ends the reports that an earlier daemon left running. Only the newest of each job can be.
func (s store) markInterrupted(reason string) {
	paths := filesIn(s.dir, 2)
	for i, path := range paths {
		if i+2 < len(paths) && filepath.Dir(paths[i+2]) == filepath.Dir(path) { // the last two may be of the same second
			continue
		}
		if r, err := readReport(path); err == nil && r.Result == api.JobRunning {
			r.Result, r.Reason, r.Ended = api.JobInterrupted, reason, api.At(time.Now())
			_ = s.write(Key{r.Service, cluster.JobKind(r.Kind), r.Name}, r) // the log still gets the result
		}
	}
}
