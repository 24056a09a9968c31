package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

func serviceAddCmd(e *env) *cobra.Command {
	var (
		o applyOptions
		s spec.NewService
	)
	cmd := &cobra.Command{
		Use:   "add NAME [-- PROGRAM ARGUMENTS...]",
		Short: "Add a service to the spec",
		Long: `Adds a service to the spec and applies it after every affected node has validated it. The service
can run on all nodes unless you select some with --node; the first one is preferred. Specify either
a systemd unit with --systemd or a program that stays in the foreground. To add volumes, hooks,
alerts or more processes, use "hanode spec edit".`,
		Example: "  hanode service add web --vip 10.0.0.50/24 --port 80 --systemd nginx\n  hanode service add web --vip 10.0.0.50/24 --port 80 -- /usr/sbin/nginx -g 'daemon off;'",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || cmd.ArgsLenAtDash() == 0 {
				return fmt.Errorf("missing service NAME")
			}
			if len(args) > 1 && cmd.ArgsLenAtDash() != 1 {
				return fmt.Errorf("put -- between the service name and the program: hanode service add %s -- %s", args[0], args[1])
			}
			return nil
		},
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			s.Name, s.Command = args[0], args[1:]
			return runServiceAdd(ctx, e, s, o)
		}),
	}
	o.register(cmd, 2*time.Minute)
	fl := cmd.Flags()
	fl.StringArrayVar(&s.VIPs, "vip", nil, "virtual IP with prefix length, such as 10.0.0.50/24 (repeatable)")
	fl.StringVar(&s.Device, "interface", "", "interface for the virtual IPs (default: the interface in the same network)")
	fl.StringArrayVar(&s.Nodes, "node", nil, "node that can run the service (repeatable)")
	fl.StringVar(&s.User, "user", "", "user to run the program as (default: root)")
	fl.StringVar(&s.Unit, "systemd", "", "systemd `UNIT` to run instead of a program")
	fl.IntVar(&s.Port, "port", 0, "TCP port to check; the service is healthy while the port accepts connections")
	return cmd
}

// unitKind ends the whole name of a unit. Other names are services, as for systemctl: php8.2-fpm.
var unitKind = lazyregexp.New(`\.(service|socket|target|timer|path|mount|automount|swap|device|slice|scope)$`)

func runServiceAdd(ctx context.Context, e *env, s spec.NewService, o applyOptions) error {
	if s.Port < 0 || s.Port > 65535 {
		return api.Errorf(api.CodeUsage, "invalid port %d: must be between 1 and 65535", s.Port)
	}
	if s.Unit != "" && (len(s.Command) > 0 || s.User != "") {
		return api.Errorf(api.CodeUsage, "--systemd cannot be combined with a program or --user, because the unit %s defines both", s.Unit)
	}
	if s.Unit != "" && !unitKind.MatchString(s.Unit) {
		s.Unit += ".service"
	}
	now, err := e.presentSpec(ctx)
	if err != nil {
		return err
	}
	if len(s.Nodes) == 0 {
		if s.Nodes, err = e.nodes(ctx); err != nil {
			return err
		}
	}
	o.base = now.Version
	file := "the spec with service " + s.Name
	return e.apply(ctx, newSpec{specFile: &specFile{text: []byte(s.With(now.Text))}, file: file, what: "add service " + s.Name, command: "hanode service add", object: asTyped(s), whole: true}, o)
}

// asTyped is the service as the arguments of the command that adds it; what stands behind -- comes last.
func asTyped(s spec.NewService) string {
	words := []string{s.Name}
	flag := func(name, value string) {
		if value != "" {
			words = append(words, name, shellWord(value))
		}
	}
	for _, a := range s.VIPs {
		flag("--vip", a)
	}
	flag("--interface", s.Device)
	for _, n := range s.Nodes {
		flag("--node", n)
	}
	flag("--systemd", s.Unit)
	flag("--user", s.User)
	if s.Port != 0 {
		flag("--port", strconv.Itoa(s.Port))
	}
	if len(s.Command) > 0 {
		words = append(words, "--")
	}
	for _, a := range s.Command {
		words = append(words, shellWord(a))
	}
	return strings.Join(words, " ")
}

// shellWord writes a word so that a shell gives it back as it is.
func shellWord(s string) string {
	if s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,=+@%") == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// nodes are the members that carry services, in the order of their names.
func (e *env) nodes(ctx context.Context) (out []string, err error) {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	for _, m := range st.Members {
		if m.Role == "node" {
			out = append(out, m.Name)
		}
	}
	return out, nil
}
