package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// rehearsal is what `hanode try --json` or `hanode service try --json` has printed. Both need
// root, which the console never has: it draws their reports, and keeps none.
type rehearsal struct {
	Verdict  string
	StandIns map[string]string `json:"stand_ins"`
	Moves    []rehearsedMove
	Problems []string

	Service, Node, Why string
	Ready              *bool
	Took               api.Millis `json:"took_ms"`
	Output, Left       []string
	rehearsedDecision
}

type rehearsedMove struct {
	What, Service, Address, From, To string
	Outage                           api.Millis `json:"outage_ms"`
	rehearsedDecision
}

type rehearsedDecision struct{ Decision *api.Decision }

func (r rehearsedDecision) Picture() *picture { return draw(r.Decision, 0) }

// Passed says whether everything went as it should.
func (r *rehearsal) Passed() bool { return r.Verdict == "pass" || r.Ready != nil && *r.Ready }

// maxRehearsed is how many moves of a report are drawn.
const maxRehearsed = 100

func readRehearsal(file io.Reader) (*rehearsal, error) {
	// PowerShell saves what ssh prints as UTF-16, or with a byte order mark.
	text, err := io.ReadAll(transform.NewReader(file, unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, err
	}
	var r rehearsal
	switch err := json.Unmarshal(text, &r); {
	case err != nil:
		return nil, err
	case r.Verdict == "" && r.Ready == nil:
		return nil, errors.New(`the file has neither a "verdict" nor a "ready" key`)
	case len(r.Moves) > maxRehearsed:
		r.Left = append(r.Left, fmt.Sprintf("Moves not shown: %d.", len(r.Moves)-maxRehearsed))
		r.Moves = r.Moves[:maxRehearsed]
	}
	return &r, nil
}

func (s *Server) rehearsal(w http.ResponseWriter, r *http.Request) {
	v := s.frame(r, "rehearsal")
	v.Title = "Test runs"
	v.still()
	var p struct {
		Report *rehearsal
		Failed *api.Error
	}
	status := http.StatusOK
	if r.Method == http.MethodPost {
		r.Body = http.MaxBytesReader(w, r.Body, api.MaxRequest)
		file, _, err := r.FormFile("report")
		if err == nil {
			defer file.Close()
			p.Report, err = readRehearsal(file)
		}
		if err != nil {
			status = http.StatusBadRequest
			p.Failed = &api.Error{What: "This file is not a test report", Why: err.Error(), Do: "Upload the output of one of the commands below. The size limit is " + human.Bytes(api.MaxRequest) + "."}
		}
	}
	s.show(w, status, v, "rehearsal", p)
}
