package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/web"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// webListen is where the console of a node listens.
const webListen = "127.0.0.1:7443"

// webRuntime is where its unit keeps the socket for logins.
const webRuntime = "/run/hanode-web"

type webOptions struct {
	listen    string
	open      bool
	passes    []string
	hosts     []string
	cert, key string
	readOnly  bool
	door      string
	url       string
	oidc      oidcOptions
}

func webCmd(e *env) *cobra.Command {
	var o webOptions
	cmd := &cobra.Command{
		Use:   "web",
		Short: "Run the web console",
		Long: `Runs the web console, which offers the same views and operations as the command line. It needs no
privileges, and services do not depend on it.

On a workstation, use --open with --credential to open a browser that is already logged in. Repeat
--credential to show several clusters. On a node, the console uses the daemon's socket, and "hanode
web login" prints a single-use login URL.

Behind a reverse proxy, set --url to the address that browsers use. With the --oidc flags, users log
in at an OpenID Connect provider, which must allow the redirect URI URL/login/oidc/callback.`,
		Example: "  hanode web --open --credential alice.credential\n  hanode web --listen 10.0.0.11:7443 --cert console.pem --key console.key --host console.example.org\n  hanode web --url https://ops.example.org/hanode",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runWeb(ctx, e, o) }),
	}
	f := cmd.Flags()
	f.StringVar(&o.listen, "listen", "", "address and port to listen on (default "+webListen+", or a free loopback address with --open)")
	f.BoolVar(&o.open, "open", false, "open a browser that is already logged in")
	f.StringArrayVar(&o.passes, "credential", nil, "show the cluster of this credential `FILE` (repeatable; $HANODE_CREDENTIAL)")
	cli.FormerName(f, "credential", "pass")
	f.StringArrayVar(&o.hosts, "host", nil, "additional host name that browsers may use for the console (repeatable)")
	f.StringVar(&o.cert, "cert", "", "TLS certificate file; required unless the console listens on a loopback address")
	f.StringVar(&o.key, "key", "", "TLS private key file")
	f.BoolVar(&o.readOnly, "read-only", false, "disable all operations that change the cluster")
	f.StringVar(&o.url, "url", "", "`URL` at which browsers reach the console through a reverse proxy; may include a path")
	o.oidc.register(f)
	cmd.PersistentFlags().StringVar(&o.door, "login-socket", "", "socket that hanode web login connects to")
	cmd.AddCommand(webLoginCmd(e, &o))
	return cmd
}

func webLoginCmd(e *env, o *webOptions) *cobra.Command {
	var direct bool
	cmd := &cobra.Command{
		Use:     "login",
		Short:   "Print a single-use login URL that is valid for one minute",
		Example: "  hanode web login",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			var first error
			for _, door := range doors(e, o.door) {
				url, err := web.Knock(ctx, door, direct)
				if err == nil {
					return e.Print(map[string]string{"url": url}, func(w io.Writer) { fmt.Fprintln(w, url) })
				}
				first = cmp.Or(first, err)
			}
			return first
		}),
	}
	cmd.Flags().BoolVar(&direct, "direct", false, "print the address that the console listens on instead of its --url, for use with an SSH tunnel")
	return cmd
}

// doors are the sockets at which a console may be asked for a login: the one that was named, or that of the unit and that of this user.
func doors(e *env, named string) []string {
	if named != "" {
		return []string{named}
	}
	out := []string{filepath.Join(webRuntime, "login.sock")}
	if dir := e.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		out = append(out, filepath.Join(dir, "hanode-web.sock"))
	}
	return out
}

// The unit allows the console 64 tasks and 128 MiB. Go would start threads in proportion to the machine's processors, and let its heap double.
const (
	webProcessors = 4
	webHeap       = 80 << 20
)

func runWeb(ctx context.Context, e *env, o webOptions) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(min(runtime.GOMAXPROCS(0), webProcessors)))
	if e.Getenv("GOMEMLIMIT") == "" {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(webHeap))
	}
	provider, err := o.oidc.config()
	if err != nil {
		return err
	}
	clusters, hangUp, err := e.shown(o.passes)
	if err != nil {
		return err
	}
	defer hangUp()
	ln, url, err := o.listener()
	if err != nil {
		return err
	}
	defer ln.Close()
	s, err := web.New(web.Config{Clusters: clusters, Hosts: o.hosts, URL: o.url, OIDC: provider, ReadOnly: o.readOnly, Zone: e.Zone,
		Log: slog.New(slog.NewJSONHandler(e.Stderr, nil)), Version: e.Version.Version, CheckSpec: e.checkSpec})
	if err != nil {
		return api.Errorf(api.CodeUsage, "%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	listening := url
	url = cmp.Or(s.URL(), url)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var door sync.WaitGroup
	defer door.Wait()
	defer stop()
	me := web.Visitor{User: cmp.Or(clusters[0].User, userName()), Role: "admin", How: "This console runs on your machine under your user account"} // each cluster narrows the role
	d := web.Door{Path: ownDoor(e, o.door), URL: url, Direct: listening, Mode: 0o600, Who: func(net.Conn) (web.Visitor, error) { return me, nil }}
	if clusters[0].User == "" && !o.open { // a console for everybody who may operate this node
		d.Mode, d.Who = 0o666, func(c net.Conn) (web.Visitor, error) {
			name, role, err := api.SocketUser(c, api.DefaultGroup)
			return web.Visitor{User: name, Role: role, How: "You requested this login from a shell on the node"}, err
		}
	}
	serve, err := s.OpenDoor(d)
	switch {
	case err == nil:
		door.Go(func() { serve(ctx) })
	case provider != nil:
		e.Say("Cannot create the login socket (%v). Users can log in only with single sign-on.", err)
	case !o.open: // nobody could log in
		return &api.Error{Code: api.CodeFailed, What: "cannot create the login socket", Why: err.Error(), Do: "specify a path with --login-socket PATH"}
	}
	if o.open {
		address := url + s.Code(me)
		e.Say("Log in to the console with this URL, which works once and expires in one minute. Press Ctrl-C to stop the console.\n%s", address)
		if err := e.browse(address); err != nil {
			e.Say("Cannot start a browser (%v). Open the URL manually.", err)
		}
	} else {
		e.Say("The console is listening on %s", listening)
		if url != listening {
			e.Say("Browsers reach it at %s", url)
		}
		e.Next("hanode web login")
	}
	_, _ = systemd.SdNotify(false, systemd.SdNotifyReady) // without systemd nobody waits for it
	return s.Run(ctx, ln)
}

// ownDoor is where this console can be asked for a login; "": nowhere.
func ownDoor(e *env, named string) string {
	switch {
	case named != "":
		return named
	case os.Getuid() == 0 && os.MkdirAll(webRuntime, 0o755) == nil:
		return filepath.Join(webRuntime, "login.sock")
	case e.Getenv("XDG_RUNTIME_DIR") != "":
		return filepath.Join(e.Getenv("XDG_RUNTIME_DIR"), "hanode-web.sock")
	}
	return ""
}

func userName() string {
	u, err := user.Current()
	if err != nil {
		return fmt.Sprint("uid-", os.Getuid())
	}
	return u.Username
}

// browse opens an address in the person's browser.
func (e *env) browse(address string) error {
	program := cmp.Or(e.Getenv("BROWSER"), "xdg-open")
	cmd := exec.Command(program, address)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it may stay as long as the browser does
	return nil
}

// shown are the clusters of the passes, or that of this node.
func (e *env) shown(passes []string) ([]web.Cluster, func(), error) {
	if len(passes) == 0 && e.pass != "" {
		passes = []string{e.pass}
	}
	var out []web.Cluster
	var open []func()
	hangUp := func() {
		for _, f := range open {
			f()
		}
	}
	if len(passes) == 0 {
		b, done := e.dial(e.socket)
		return []web.Cluster{{Key: "here", Name: "this node", Command: "hanode", As: speaker(b)}}, done, nil
	}
	keys := map[string]int{}
	for _, file := range passes {
		p, err := membership.ReadPass(file)
		if err != nil {
			hangUp()
			return nil, nil, &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "specify a file created by hanode operator create"}
		}
		b, done := dialRemote(file)
		open = append(open, done)
		key := strings.ToLower(strings.Map(func(r rune) rune {
			if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
				return r
			}
			return '-'
		}, p.Cluster))
		if keys[key]++; keys[key] > 1 {
			key += fmt.Sprint("-", keys[key])
		}
		out = append(out, web.Cluster{Key: key, Name: p.Cluster, User: p.Name, Role: p.Role, Command: "hanode --credential " + file, As: speaker(b)})
	}
	return out, hangUp, nil
}

// speaker lets a client ask for users.
func speaker(b api.Backend) func(user, role string) api.Backend {
	return func(user, role string) api.Backend {
		if c, ok := b.(*api.Client); ok && user != "" {
			return c.As(user, role)
		}
		return b
	}
}

// listener listens where it was told to. Every other address than those of this machine alone needs HTTPS. With --open it is a random one of 127.0.0.0/8: a
// browser sends its cookies to every port of a host, and so to what others run on 127.0.0.1.
func (o *webOptions) listener() (net.Listener, string, error) {
	addr := o.listen
	if addr == "" {
		addr = webListen
		if o.open {
			b := make([]byte, 3)
			rand.Read(b)
			addr = fmt.Sprintf("127.%d.%d.%d:0", b[0], b[1], max(1, min(b[2], 254)))
		}
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, "", api.Errorf(api.CodeUsage, "invalid --listen %s: expected an address and port, such as %s", addr, webListen)
	}
	ip := net.ParseIP(host)
	switch {
	case (o.cert == "") != (o.key == ""):
		return nil, "", api.Errorf(api.CodeUsage, "--cert and --key must be used together")
	case o.cert == "" && (ip == nil || !ip.IsLoopback()):
		return nil, "", &api.Error{Code: api.CodeUsage, What: "refusing to listen on " + addr + " without HTTPS", Why: "anyone on the network could take over a user's session",
			Do: "add --cert and --key, or listen on " + webListen + " and use a tunnel: ssh -L 7443:" + webListen + " NODE"}
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, "", &api.Error{Code: api.CodeFailed, What: err.Error(), Do: "choose another address with --listen"}
	}
	if o.cert == "" {
		return ln, "http://" + ln.Addr().String(), nil
	}
	certificate, err := web.LoadCertificate(o.cert, o.key)
	if err != nil {
		ln.Close()
		return nil, "", api.Errorf(api.CodeUsage, "cannot load --cert and --key: %w", err)
	}
	name := ln.Addr().String()
	if len(o.hosts) > 0 {
		_, port, _ := net.SplitHostPort(name)
		name = net.JoinHostPort(o.hosts[0], port)
	}
	return tls.NewListener(ln, &tls.Config{GetCertificate: certificate.Get, MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}), "https://" + name, nil
}
