package sites

import (
	"context"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// moveEnv is the moves.Sites of a daemon.
type moveEnv struct {
	otherSites
	reporter
	b *Handlers
}

func (e moveEnv) SharedNow() []snapshot.Shared                { return e.b.sharedNow() }
func (e moveEnv) Survey(ctx context.Context) survey.Views     { return e.b.survey(ctx) }
func (e moveEnv) OwnView(ctx context.Context) *api.SiteStatus { return e.b.ownView(ctx) }

func (e moveEnv) Replica(service string) (moves.Replica, bool) {
	run := e.b.Local.Service(service)
	if run == nil {
		return nil, false
	}
	return run.Copies(), run.IsActive()
}

func (e moveEnv) SurveyHere(ctx context.Context) survey.Views { return e.b.surveyHere(ctx) }

// ResumeMove is moves.SiteMover.Resume.
func (b *Handlers) ResumeMove(ctx context.Context, service string) error {
	return b.mover.Resume(ctx, service)
}
