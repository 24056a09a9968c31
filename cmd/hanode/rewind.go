package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

const whenHelp = `WHEN is a time such as 14:30:05 or "2026-03-01 14:30:05 +01:00", a duration such as "5m ago", a
bookmark, a position such as 7.2.1234, or "now".`

func rewindCmd(e *env) *cobra.Command {
	return cli.Group("rewind", "Browse and recover past states of a service's volumes",
		rewindListCmd(e), rewindMarkCmd(e), rewindFindCmd(e), rewindOpenCmd(e), rewindCloseCmd(e), rewindRestoreCmd(e), rewindToCmd(e))
}

// pointQuery passes on the user's time zone, in which a time without an offset is meant.
func (e *env) pointQuery(service, when string) api.PointQuery {
	zone := strings.TrimPrefix(e.Getenv("TZ"), ":")
	if filepath.IsAbs(zone) {
		_, zone, _ = strings.Cut(zone, "/zoneinfo/") // /etc/localtime is the node's own
	}
	return api.PointQuery{Service: service, When: when, Timezone: zone}
}

// rewindCall calls an operation and prints its result.
func rewindCall[R, A any](ctx context.Context, e *env, op api.Op[R, A], request R, draw func(io.Writer, A)) (A, error) {
	b, hangUp := e.daemon()
	defer hangUp()
	answer, err := op.Get(ctx, b, request)
	if err != nil {
		return answer, err
	}
	return answer, e.Print(answer, func(w io.Writer) { draw(w, answer) })
}

func rewindListCmd(e *env) *cobra.Command {
	var q api.RewindQuery
	cmd := &cobra.Command{
		Use:               "list SERVICE",
		Short:             "Show the restore points, gaps, bookmarks and disk space on each node",
		Example:           "  hanode rewind list db",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			q.Service = args[0]
			_, err := rewindCall(ctx, e, api.OpRewindList, q, func(w io.Writer, l *api.Archives) { ui.ArchiveList(w, l, e.Screen()) })
			return err
		}),
	}
	cmd.Flags().BoolVar(&q.Local, "local", false, "show only the archive of this node")
	return cmd
}

func rewindMarkCmd(e *env) *cobra.Command {
	var r api.MarkRequest
	cmd := &cobra.Command{
		Use:   "mark SERVICE NAME",
		Short: "Set a bookmark, which is a named restore point",
		Long: `Sets a bookmark at the same position on all replicas. The before-mark hooks run first, and the
after-mark hooks always run afterwards. A name that is used again refers to the newest bookmark.
The command waits for the archives, and fails if none of them confirms the bookmark.`,
		Example:           "  hanode rewind mark db before-upgrade",
		Args:              cli.Args("SERVICE", "NAME"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			r.Service, r.Name = args[0], args[1]
			_, err := rewindCall(ctx, e, api.OpRewindMark, r, func(w io.Writer, p *api.RestorePoint) {
				fmt.Fprintf(w, "Marked %s at %s.\n", r.Service, ui.PointText(*p, e.Screen()))
				for _, node := range p.NotRecording {
					fmt.Fprintf(w, "Warning: the archive on %s has not confirmed this bookmark, and may never get it. See hanode rewind list %s.\n", ui.Clean(node), r.Service)
				}
			})
			return err
		}),
	}
	cmd.Flags().StringVar(&r.Reason, "reason", "", "reason to record in the daemon's log")
	return cmd
}

func rewindFindCmd(e *env) *cobra.Command {
	var q api.FindQuery
	cmd := &cobra.Command{
		Use:   "find SERVICE[/VOLUME] PATH",
		Short: "Show when a file was changed, moved or deleted",
		Long: `Searches this node's archive for changes of a file or a directory, newest first. PATH is relative
to the volume, or an absolute path below its mount point.`,
		Example:           "  hanode rewind find db/data reports/q3.csv",
		Args:              cli.Args("SERVICE[/VOLUME]", "PATH"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			q.Service, q.Volume, _ = strings.Cut(args[0], "/")
			q.Path = args[1]
			h, err := rewindCall(ctx, e, api.OpRewindFind, q, func(w io.Writer, h *api.PathHistory) { ui.PathHistory(w, h, e.Screen()) })
			if err == nil && len(h.Changes) > 0 && h.Changes[0].SizeBytes >= 0 {
				e.Next(fmt.Sprintf("hanode rewind restore %s/%s %s %s --to DIR", q.Service, h.Volume, shellWord(h.Path), h.Changes[0].Before.When))
			}
			return err
		}),
	}
	cmd.Flags().IntVar(&q.Limit, "limit", 20, "show at most this many changes")
	return cmd
}

func rewindOpenCmd(e *env) *cobra.Command {
	var limit time.Duration
	cmd := &cobra.Command{
		Use:   "open SERVICE WHEN",
		Short: "Mount a restore point read-only on this node",
		Long: `Mounts the volumes as they were at a restore point. Only root can enter the mounts. The service is
not affected, and the restore point does not expire while it is open.

` + whenHelp,
		Example:           "  hanode rewind open db 14:30:05\n  hanode rewind open db \"5m ago\" --for 30m",
		Args:              cli.Args("SERVICE", "WHEN"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			r := api.OpenRequest{PointQuery: e.pointQuery(args[0], args[1]), ForMs: api.Ms(limit)}
			s, err := rewindCall(ctx, e, api.OpRewindOpen, r, func(w io.Writer, s *api.OpenSnapshot) { ui.OpenedSnapshot(w, r.Service, s, e.Screen()) })
			if err == nil {
				e.Next("hanode rewind close " + r.Service + " " + s.ID)
			}
			return err
		}),
	}
	cmd.Flags().DurationVar(&limit, "for", 4*time.Hour, "close the snapshot automatically after this time")
	return cmd
}

func rewindCloseCmd(e *env) *cobra.Command {
	var r api.CloseRequest
	cmd := &cobra.Command{
		Use:   "close SERVICE [SNAPSHOT]",
		Short: "Unmount snapshots on this node",
		Long: `Unmounts one snapshot, or all that "hanode rewind open" has mounted for the service on this node.
If that would delete the only copy of a restore point, the command needs --discard.`,
		Example:           "  hanode rewind close db",
		Args:              serviceAndSnapshot,
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			r.Service, r.ID = args[0], strings.Join(args[1:], "")
			_, err := rewindCall(ctx, e, api.OpRewindClose, r, func(w io.Writer, closed api.List[api.OpenSnapshot]) {
				for _, s := range closed {
					fmt.Fprintf(w, "Closed %s, the snapshot of %s.\n", ui.Clean(s.ID), ui.PointText(s.Point, e.Screen()))
				}
				if len(closed) == 0 {
					fmt.Fprintf(w, "No snapshot of %s is open on this node.\n", r.Service)
				}
			})
			return err
		}),
	}
	cmd.Flags().StringSliceVar(&r.Discard, "discard", nil, "accept the loss of restore points of this `SERVICE` that only the snapshots keep")
	return cmd
}

func serviceAndSnapshot(cmd *cobra.Command, args []string) error {
	if len(args) < 2 {
		return cli.Args("SERVICE")(cmd, args)
	}
	return cli.Args("SERVICE", "SNAPSHOT")(cmd, args)
}

func rewindRestoreCmd(e *env) *cobra.Command {
	var r api.RestoreRequest
	cmd := &cobra.Command{
		Use:   "restore SERVICE[/VOLUME] PATH WHEN --to DIR",
		Short: "Copy a file or a directory out of a restore point",
		Long: `Copies a file or a directory, as it was at a restore point, into a directory on this node. Files
keep their name, owner, permissions, times and extended attributes. Nothing is overwritten.

` + whenHelp,
		Example:           "  hanode rewind restore db/data reports/q3.csv \"10m ago\" --to /root/recovered",
		Args:              cli.Args("SERVICE[/VOLUME]", "PATH", "WHEN"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) (err error) {
			if r.To == "" {
				return &api.Error{Code: api.CodeUsage, What: "the destination is missing", Do: "add --to DIR"}
			}
			if r.To, err = filepath.Abs(r.To); err != nil {
				return err
			}
			service, volume, _ := strings.Cut(args[0], "/")
			r.PointQuery, r.Volume, r.Path = e.pointQuery(service, args[2]), volume, args[1]
			_, err = rewindCall(ctx, e, api.OpRewindRestore, r, func(w io.Writer, done *api.Restored) {
				what := fmt.Sprintf("%s (%s) as of %s", api.Counted(done.Files, "file"), human.Bytes(done.Bytes), ui.PointText(done.Point, e.Screen()))
				if r.Plan {
					fmt.Fprintf(w, "This would restore %s.\n", what)
				} else {
					fmt.Fprintf(w, "Restored %s to %s.\n", what, ui.Clean(done.Path))
				}
			})
			return err
		}),
	}
	f := cmd.Flags()
	f.StringVar(&r.To, "to", "", "destination `DIR`, which is created if necessary")
	f.BoolVar(&r.Plan, "plan", false, "show what would be restored without copying it")
	f.StringVar(&r.Reason, "reason", "", "reason to record in the daemon's log")
	return cmd
}
