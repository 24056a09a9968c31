package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/smallfile"
)

// LastStatusFile is where the daemon leaves its newest Status, for `hanode status` to read when the daemon is dead. It
// is a help for people only: nothing decides by it, and losing it costs nothing.
const LastStatusFile = "last-status.json"

// LastDecisionsFile is the same for `hanode explain`: the newest decisions, the newest last.
const LastDecisionsFile = "last-decisions.json"

// SaveLastStatus replaces the file in one step. It does not fsync: an old one after a power cut is as good.
func SaveLastStatus(dir string, s *Status) error { return saveLast(dir, LastStatusFile, s) }

// SaveLastDecisions is SaveLastStatus for decisions.
func SaveLastDecisions(dir string, ds []*Decision) error { return saveLast(dir, LastDecisionsFile, ds) }

func saveLast(dir, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("cannot write the last known state: %w", err)
	}
	if err := smallfile.ReplaceSoon(filepath.Join(dir, name), append(b, '\n'), 0o640); err != nil {
		return fmt.Errorf("cannot write the last known state: %w", err)
	}
	return nil
}

func loadLast(dir, name string, into any) error {
	path := filepath.Join(dir, name)
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("cannot read the last known state: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, MaxReply+1))
	if err == nil && len(b) > MaxReply {
		err = errors.New("the file is too large")
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("cannot read the last known state from %s: %w", path, err)
	}
	return nil
}

// LoadLastStatus reads it, marked as last known and with its age at now.
func LoadLastStatus(dir string, now time.Time) (*Status, error) {
	s := new(Status)
	if err := loadLast(dir, LastStatusFile, s); err != nil {
		return nil, err
	}
	s.Source = SourceLastKnown
	s.AgeMs = Ms(max(0, now.Sub(s.At.Time).Truncate(time.Millisecond)))
	s.Cluster.Quorum, s.Cluster.Leader, s.Headline = false, "", nil
	return s, nil
}

// ExplainLast answers `hanode explain` from what the daemon left: of a decision, of a service the newest, of an alarm; without a target the newest of all.
func ExplainLast(dir, target string) (*Explanation, error) {
	var ds []*Decision
	if err := loadLast(dir, LastDecisionsFile, &ds); err != nil {
		return nil, err
	}
	out := &Explanation{Target: target}
	var s Status
	if err := loadLast(dir, LastStatusFile, &s); err == nil {
		for i := range s.Alarms {
			if a := &s.Alarms[i]; a.Code == target {
				out.Kind, out.Sentence, out.Alarm = "alarm", a.Text, a
				return out, nil
			}
		}
		if out.Service = s.Service(target); out.Service != nil {
			out.Service.unconfirm()
		}
	}
	for i := len(ds) - 1; i >= 0; i-- {
		if d := ds[i]; d != nil && (target == "" || strings.EqualFold(d.ID, target) || d.Service == target) {
			out.Kind, out.Sentence, out.Decision = "decision", d.Sentence, d
			return out, nil
		}
	}
	return nil, Errorf(CodeNotFound, "%q was not found in the recent decisions saved in %s", target, dir)
}
