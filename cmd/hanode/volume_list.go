package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// listedVolume is one row of volume list.
type listedVolume struct {
	Service string `json:"service"`
	api.Volume
}

func volumeListCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list [SERVICE]",
		Short: "List volumes with their mount points, modes and replicas",
		Long: `Lists the volumes at this site with their mount points, replication modes and replicas. Without a
quorum, the states of the replicas may be out of date, and the exit status is 4.`,
		Example:           "  hanode volume list",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runVolumeList(ctx, e, optional(args)) }),
	}
}

// currentStatus asks the daemon for the status of the cluster.
func (e *env) currentStatus(ctx context.Context) (*api.Status, error) {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return b.Status(ctx, api.StatusQuery{})
}

func runVolumeList(ctx context.Context, e *env, service string) error {
	st, err := e.currentStatus(ctx)
	if err == nil {
		err = narrow(st, service)
	}
	if err != nil {
		return err
	}
	var volumes api.List[listedVolume]
	for _, s := range st.Services {
		for _, v := range s.Volumes {
			volumes = append(volumes, listedVolume{s.Name, v})
		}
	}
	err = e.Print(map[string]any{"volumes": volumes}, func(w io.Writer) {
		if len(volumes) == 0 {
			fmt.Fprintln(w, "no volumes at this site")
			return
		}
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "VOLUME\tMOUNT POINT\tMODE\tREPLICAS")
		for _, v := range volumes {
			var replicas []string
			for _, c := range v.Copies {
				replicas = append(replicas, c.Member+" "+replicaState(c))
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", ui.Clean(v.Service+"/"+v.Name), ui.Clean(v.Path), ui.Clean(v.Mode), ui.Clean(cmp.Or(strings.Join(replicas, "; "), "unknown")))
		}
		_ = table.Flush() // a closed stdout cannot be reported
		e.Next("hanode volume status " + volumes[0].Service)
	})
	if err == nil && !st.Cluster.Quorum {
		return &api.Error{Code: api.CodeNoQuorum, What: "the list may be out of date", Why: "the cluster has no quorum", Do: "hanode status"}
	}
	return err
}

// replicaState completes a sentence that begins with "the replica is".
func replicaState(c api.Copy) string {
	switch {
	case c.State == "all":
		return "in sync"
	case c.Held:
		return ui.ReplicaHeld
	case c.State == "resync" && c.TotalBytes > 0:
		text := fmt.Sprintf("catching up (%s of %s", human.Bytes(c.DoneBytes), human.Bytes(c.TotalBytes))
		if c.RateBytes > 0 {
			text += ", " + human.Bytes(c.RateBytes) + "/s"
		}
		if c.EtaMs > 0 {
			text += ", about " + ui.Span(c.EtaMs.D()) + " left"
		}
		return text + ui.LaterVolumes(c.LaterVolumes) + ")"
	case c.State == "resync":
		return "catching up"
	case c.State == "behind" && c.TotalBytes > c.DoneBytes:
		return "behind by " + human.Bytes(c.TotalBytes-c.DoneBytes)
	}
	return cmp.Or(c.State, "unknown")
}

// runVolumeStatusAll is volume status without a service. A service that cannot be queried does not hide the others.
func runVolumeStatusAll(ctx context.Context, e *env) error {
	st, err := e.currentStatus(ctx)
	if err != nil {
		return err
	}
	var answers api.List[*api.VolumeAnswer]
	var failures []string
	for _, s := range st.Services {
		if len(s.Volumes)+len(s.Regions) == 0 || s.State == api.StateAway {
			continue
		}
		if a, err := e.volumeStatus(ctx, s.Name); err != nil {
			failures = append(failures, s.Name+": "+api.AsError(err).What)
		} else {
			answers = append(answers, a)
		}
	}
	err = e.Print(map[string]any{"services": answers}, func(w io.Writer) {
		if len(answers)+len(failures) == 0 {
			fmt.Fprintln(w, "no volumes or memory regions at this site")
		}
		for i, a := range answers {
			if i > 0 {
				fmt.Fprintln(w)
			}
			ui.Volume(w, a, e.Screen())
		}
	})
	if err == nil && len(failures) > 0 {
		return &api.Error{Code: api.CodeFailed, What: "the list is incomplete", Why: strings.Join(failures, "; "), Do: "hanode status"}
	}
	return err
}

// volumeStatus asks for the replicas of SERVICE or SERVICE/VOLUME.
func (e *env) volumeStatus(ctx context.Context, name string) (*api.VolumeAnswer, error) {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	service, volume, _ := strings.Cut(name, "/")
	return api.CallVolume(ctx, b, api.VolumeRequest{Action: api.VolumeStatus, Service: service, Volume: volume}, nil)
}
