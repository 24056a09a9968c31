// Package data keeps the copies of services on a node: the volumes and regions of each, served by a process of its own (replication/server).
//
// A Copy keeps that process running for as long as the service is to have data here. It carries what the process says to the deciding core, and what the log says to the process;
// it follows the active by itself, and leads only when it is told to (Lead). It raises the alarms about its copy, and carries out an operator's orders about it.
//
// A Copy knows its cluster by World, and whatever runs on its files by Programs. While the service is at another site, the same process follows the
// active there, as a guest (away.go). What decides who is active, and whose copy counts, is elsewhere:
// failover/decide and replication/insync.
package data

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// World is the cluster that copies belong to, as this node knows it, and who hears of what befalls them.
type World struct {
	Member Member
	Dir    *member.Dir // says who this node is in the cluster; what it remembers of its copies is below it
	Log    *slog.Logger
	Raise  func(k *alarm.Kind, object string, words ...any)
	Clear  func(k *alarm.Kind, object string)
	Sites  Sites // nil: this node knows no other site

	// Inventory asks all replicas of a service for their state; nil: nothing is known of them.
	Inventory func(ctx context.Context, service string) loss.Inventory

	// IsStopped says whether an operator has stopped a service.
	IsStopped func(cluster.ServiceNo) bool
	// IsLeaving says whether a planned move of a service to the other site has begun. It may be nil.
	IsLeaving func(cluster.ServiceNo) bool

	// EmbedRecorder runs a recorder in this process, for tests in simulated time. It is nil in production.
	EmbedRecorder func() (control net.Conn, exited <-chan error)
}

// Member is this node's part in the cluster: a *member.Member.
type Member interface {
	On(func(*decide.Core)) error // reads the core on its loop
	Step(decide.Event)
	Mesh() *link.Mesh
}

// Config is one service's data.
type Config struct {
	World
	No       cluster.ServiceNo
	Service  string                      // its name
	Spec     func() *cluster.ServiceSpec // what it is to be now: policy changes while it runs
	Group    *cgroup.Group               // of the volume server
	Page     *os.File                    // the service's deadline page
	Programs Programs                    // nil: nothing runs on this copy

	// Launch starts a volume server; nil: server.Launch. A test in simulated time has no process, and no Group.
	Launch func(context.Context, server.Config) (*server.Server, server.Ready, error)
}

// Programs are what runs on a service's files here: a *service.Runner.
type Programs interface {
	WaitEnded(context.Context) error // until the processes of an ended tenure are gone
	Hear(service.Report)             // what a process says of itself
	NoteFull(why string)             // the disk of the active has no room; "": it has some
}

// nothing runs on a copy that only follows.
type nothing struct{}

func (nothing) WaitEnded(context.Context) error { return nil }
func (nothing) Hear(service.Report)             {}
func (nothing) NoteFull(string)                 {}

// notes is the directory of what this node remembers of its copies, a file for each service.
func notes(stateDir string) string { return filepath.Join(stateDir, "volumes") }

// ID is the cluster id that the copies of a service carry: the one that they were made in, also where the cluster was forked by recover or made anew from a
// backup. backing is the directory of its first volume, which says so; "": there is none yet.
func (w *World) ID(backing string) (string, error) {
	ids := []string{w.Dir.Identity.ClusterID}
	err := w.Member.On(func(c *decide.Core) {
		if was := c.State().Was; len(was) > 0 {
			ids = append(slices.Clone(was), ids...)
		}
	})
	if backing != "" {
		if h, e := journal.ReadHeader(disk.OS{}, backing); e == nil && slices.Contains(ids, h.Cluster) {
			return h.Cluster, err
		}
	}
	return ids[0], err
}
