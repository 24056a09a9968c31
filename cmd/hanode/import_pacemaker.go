package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/failover/power"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/corosync"
	"github.com/hanode/hanode/internal/admin/import/crm"
	"github.com/hanode/hanode/internal/admin/import/drbd"
	"github.com/hanode/hanode/internal/admin/import/exports"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/admin/import/pacemaker"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

func importPacemakerCmd(e *env) *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use:   "pacemaker CIB [COROSYNC-CONF] [DRBD-FILE...] [EXPORTS...]",
		Short: "Convert or diagnose a Pacemaker and DRBD configuration",
		Long: `Prints a spec for the resources of a Pacemaker cluster, and reports whether each setting was
converted, converted with changes, not needed or not converted. CIB is the output of "pcs cluster
cib" or "cibadmin --query", or - for stdin. If crmsh is installed, it can also be the output of
"crm configure show". Add drbd.conf or DRBD's resource files if the cluster uses DRBD, and
/etc/exports if it runs an NFS server. The command changes nothing and does not need the daemon.

The spec's lease makes hanode wait for an unreachable node at least as long as Corosync does. Add
corosync.conf, or the import assumes Corosync's default timeouts.

A service that cannot run as it does under Pacemaker is written as a comment. Passwords are never
printed. The report ends with the commands for copying the data of DRBD devices into volumes.

With --diagnose, the command only reports problems in the existing setup. The exit status is 1 if a
setting was not converted or if --diagnose found a problem.`,
		Example: "  pcs cluster cib | hanode import pacemaker - /etc/corosync/corosync.conf /etc/drbd.conf > ha.hcl\n  hanode import pacemaker --diagnose cib.xml r0.res\n  hanode import pacemaker --nodes a=db1.example.org,b=db2.example.org cib.xml",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("expected a CIB, as written by pcs cluster cib")
			}
			return nil
		},
		RunE: cli.Run(func(ctx context.Context, args []string) error { return runImportPacemaker(ctx, e, args, o) }),
	}
	cmd.Flags().StringSliceVar(&o.nodes, "nodes", nil, "member names, as NAME=PACEMAKER-NODE (default: the host name without its domain)")
	cmd.Flags().BoolVar(&o.diagnose, "diagnose", false, "only report problems in the existing setup")
	return cmd
}

var memberName = lazyregexp.New(`^[a-z0-9-]{1,32}$`)

const exportCIB = "export the whole CIB with pcs cluster cib > cib.xml, or cibadmin --query > cib.xml"

var errImportInterrupted = &api.Error{Code: api.CodeFailed, What: "the import was interrupted", Do: "nothing was changed; run the command again"}

func runImportPacemaker(ctx context.Context, e *env, files []string, o importOptions) error {
	answers := map[string]error{}
	in := pacemaker.Input{Names: map[string]string{}, MaySwitchOn: func(agent string) error {
		if _, asked := answers[agent]; !asked {
			answers[agent] = new(power.Agents).MaySwitchOn(ctx, agent)
		}
		return answers[agent]
	}}
	for _, pair := range o.nodes {
		name, uname, _ := strings.Cut(pair, "=")
		if !memberName.MatchString(name) || uname == "" {
			return api.Errorf(api.CodeUsage, "invalid --nodes %s: expected NAME=PACEMAKER-NODE, where NAME has 1 to 32 characters from a-z, 0-9 and -", pair)
		}
		in.Names[uname] = name
	}
	if err := e.readPacemakerFiles(ctx, files, &in); err != nil {
		return err
	}
	r, err := untilCanceled(ctx, func() (*pacemaker.Result, error) { return pacemaker.Import(in) })
	if ctx.Err() != nil {
		return errImportInterrupted
	} else if errors.Is(err, pacemaker.ErrNoNodes) {
		return &api.Error{Code: api.CodeInvalid, What: "cannot import " + in.File, Why: err.Error(), Do: "name the nodes with --nodes a=HOST,b=HOST, where HOST is the name in Pacemaker, or " + exportCIB}
	} else if err != nil {
		return &api.Error{Code: api.CodeInvalid, What: "cannot import " + in.File, Why: err.Error(), Do: "if it is too large, import a part of the resources. If a node's name is wrong, correct --nodes. If it is incomplete, " + exportCIB}
	}
	if o.diagnose {
		return e.diagnosed(r.Nodes, findingDiagnostics(r.Findings), func() { e.Next("hanode import pacemaker " + strings.Join(files, " ")) })
	}
	return e.imported(&r.Result, findingDiagnostics(r.Findings), map[string]any{"nodes": r.Nodes, "steps": api.List[pacemaker.Step](r.Steps),
		"later_steps": api.List[pacemaker.Step](r.Later)}, func() {
		e.sayNodeNames(r.Nodes)
		headings := []string{"steps of the migration", "steps for the services that are comments (first correct those services, and afterwards apply the spec)"}
		for k, steps := range [][]pacemaker.Step{r.Steps, r.Later} {
			if len(steps) > 0 {
				e.Say("\n%s:", headings[k])
			}
			for i, s := range steps {
				e.Say("  %d. %s\n       %s", i+1, s.What, strings.Join(s.Commands, "\n       "))
			}
		}
		e.Next("save the spec to a file, then run hanode spec check FILE")
	})
}

// untilCanceled returns the result of work that cannot be interrupted, or abandons it.
func untilCanceled[T any](ctx context.Context, work func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = work()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, errImportInterrupted
	}
}

// readPacemakerFiles reads one CIB, at most one corosync.conf and any number of DRBD files and export tables, in any order.
func (e *env) readPacemakerFiles(ctx context.Context, files []string, in *pacemaker.Input) error {
	texts := map[string][]byte{}
	for _, file := range files {
		text, err := untilCanceled(ctx, func() ([]byte, error) { return e.readFileUpTo(file, cib.MaxFile) })
		if err != nil {
			return err
		}
		text = cib.Decode(text)
		switch texts[file] = text; {
		case !cib.IsXML(text) && !crm.IsConfig(text):
			continue
		case in.CIB != nil:
			return api.Errorf(api.CodeUsage, "%s and %s both configure Pacemaker: specify one CIB, which is the same on all nodes", in.File, file)
		case cib.IsXML(text):
			in.CIB, err = cib.Read(text)
		default:
			in.CIB, err = readCRM(ctx, text)
		}
		if ctx.Err() != nil {
			return errImportInterrupted
		} else if err != nil {
			return &api.Error{Code: api.CodeInvalid, What: "cannot read " + file, Why: err.Error(), Do: exportCIB}
		}
		in.File = file
	}
	if in.CIB == nil {
		return &api.Error{Code: api.CodeInvalid, What: files[0] + " is not a CIB", Why: "it is neither XML nor the text of crm configure show, and the text of pcs is not supported", Do: exportCIB}
	}
	r := drbdReader{seen: map[string]bool{}}
	for _, file := range files {
		var err error
		switch text := texts[file]; {
		case file == in.File:
		case corosync.IsConfig(string(text)) || filepath.Base(file) == "corosync.conf":
			err = readCorosync(convert.Printable(file), string(text), in)
		case exports.IsTable(file, string(text)):
			err = readExports(convert.Printable(file), string(text), in)
		default:
			err = r.read(filepath.Dir(file), file, text)
		}
		if err != nil {
			return err
		}
	}
	in.DRBD = r.statements
	return nil
}

func readCorosync(file, text string, in *pacemaker.Input) (err error) {
	if in.Corosync.File != "" {
		return api.Errorf(api.CodeUsage, "%s and %s both configure Corosync: specify one corosync.conf, which is the same on all nodes", in.Corosync.File, file)
	}
	if in.Corosync, err = corosync.Read(file, text); err != nil {
		return &api.Error{Code: api.CodeInvalid, What: "cannot read " + file + " as a Corosync configuration", Why: err.Error(), Do: "copy /etc/corosync/corosync.conf from a running node"}
	}
	return nil
}

func readExports(file, text string, in *pacemaker.Input) error {
	entries, err := exports.Read(file, text)
	if err != nil {
		return &api.Error{Code: api.CodeInvalid, What: "cannot read " + file + " as a table of NFS exports", Why: err.Error(), Do: "compare the line with exports(5)"}
	}
	if in.Exports = append(in.Exports, entries...); len(in.Exports) > exports.MaxEntries {
		return api.Errorf(api.CodeUsage, "cannot read %s: one import accepts at most %d exports", file, exports.MaxEntries)
	}
	return nil
}

// drbdReader collects the statements of DRBD's files. It reads each file once, and follows includes only below the directory of a given file.
type drbdReader struct {
	seen       map[string]bool
	size       int
	statements []*drbd.Statement
}

func (r *drbdReader) read(dir, file string, text []byte) error {
	path, _ := filepath.Abs(file)
	if r.seen[path] {
		return nil
	}
	r.seen[path] = true
	if r.size += len(text); r.size > drbd.MaxFile || len(r.seen) > pacemaker.MaxResources {
		return api.Errorf(api.CodeUsage, "cannot read %s: one import accepts at most %d DRBD files and %d bytes in total", file, pacemaker.MaxResources, drbd.MaxFile)
	}
	statements, err := drbd.Read(convert.Printable(file), string(text))
	if err != nil {
		return &api.Error{Code: api.CodeInvalid, What: "cannot read " + convert.Printable(file) + " as a DRBD configuration", Why: err.Error(), Do: "check the file with drbdadm dump"}
	}
	for _, s := range statements {
		if s.Name() == "include" {
			pattern := s.Arg(1)
			if _, err := os.Stat(filepath.Join(dir, "drbd.d")); err == nil {
				pattern = strings.Replace(pattern, "/etc/drbd.d/", "drbd.d/", 1) // also in a copy of /etc from another machine
			}
			var failed error
			unread := eachIncluded(dir, file, pattern, func(src keepalived.Source) bool {
				failed = r.read(dir, src.Name, cib.Decode(src.Text))
				return failed == nil
			})
			if failed != nil {
				return failed
			}
			if unread == nil {
				continue
			}
		}
		r.statements = append(r.statements, s)
	}
	return nil
}
