package web

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// verifyTime is more than a verification takes, even if it has to wait for another one.
const verifyTime = 25 * time.Second

const lastVerification = "last verification"

type verifyPage struct {
	Report *api.VerifyReport // nil: there is none
	View   ui.VerifyView
	When   string
	Failed *api.Error
}

func pageOfVerify(r *api.VerifyReport, zone *time.Location) verifyPage {
	if r == nil || r.At.IsZero() {
		return verifyPage{}
	}
	return verifyPage{Report: r, View: ui.ViewOfVerify(r), When: r.At.In(zone).Format("2006-01-02 15:04:05 MST")}
}

// verify shows the latest report. A POST runs the checks first.
func (s *Server) verify(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "verify")
	if v == nil {
		return
	}
	v.Title = "Verify · " + v.Name
	var report *api.VerifyReport
	var err error
	status := http.StatusOK
	switch {
	case r.Method != http.MethodPost:
		report, err = ask(r.Context(), v.feed, lastVerification, slowly, func(ctx context.Context, b api.Backend) (*api.VerifyReport, error) {
			return api.OpLastVerify.Get(ctx, b, api.StatusQuery{})
		})
	case v.MayNot() != "":
		status, err = http.StatusForbidden, api.Denied(v.MayNot(), "")
	default:
		ctx, cancel := context.WithTimeout(r.Context(), verifyTime)
		defer cancel()
		s.cfg.Log.Info("verification requested", "who", v.user(), "cluster", v.Key)
		if _, err = api.OpVerify.Get(ctx, v.feed.As(v.user(), v.role), api.VerifyRequest{}); err == nil {
			v.feed.drop(lastVerification)
			http.Redirect(w, r, s.root(r)+"/c/"+v.Key+"/verify", http.StatusSeeOther)
			return
		}
	}
	p := pageOfVerify(report, s.cfg.Zone)
	if p.Failed, v.Facts = api.AsError(err), report; p.Report != nil && r.URL.Query().Get("format") == "html" {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Disposition", `attachment; filename="hanode-verify.html"`)
		_ = VerifyReport(w, report, s.cfg.Zone) // the browser has gone
		return
	}
	s.show(w, status, v, "verify", p)
}

// drop makes the next ask of a question wait for a new answer, so that it cannot return the previous one.
func (f *feed) drop(question string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.answers, question)
}

// VerifyReport writes a report as one HTML file that needs no other file and no script.
func VerifyReport(w io.Writer, r *api.VerifyReport, zone *time.Location) error {
	return templates().ExecuteTemplate(w, "verify-report", pageOfVerify(r, zone))
}
