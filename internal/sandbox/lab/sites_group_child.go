package lab

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// shopCommand runs the programs of the shop:
//
//	app                      the application server, which stores each order in PostgreSQL
//	web DIR                  becomes Apache, as a reverse proxy for the application server
//	order SITE               places an order through all three tiers
//	watch SITE FILE          records each answer of a tier at a site
//	hook EVENT A B FILE      records whether tier B answers at this site when A starts or stops
const shopCommand = "shop"

const (
	appName, webName = "app", "web"
	apacheProgram    = "/usr/sbin/apache2"
	shopPort         = 8090
)

// tierAddress is the virtual IP and port of a tier at a site.
func tierAddress(tier, site string) string {
	host, port := map[string]int{ledgerName: 101, appName: 110, webName: 111}[tier], shopPort
	if site == "lyon" {
		host += 100
	}
	switch tier {
	case ledgerName:
		port = ledgerPort
	case webName:
		port++
	}
	return fmt.Sprintf("10.77.0.%d:%d", host, port)
}

// ownSite is the site of the node that has started this program.
func ownSite() string {
	if slices.Contains([]string{nodeD, nodeE}, os.Getenv("HANODE_NODE")) {
		return "lyon"
	}
	return "paris"
}

func shopMain(args []string, stderr io.Writer) int {
	err := errors.New("wrong arguments")
	switch args = append(args, ""); {
	case args[0] == "app":
		err = serveApp()
	case args[0] == "web" && len(args) == 3:
		err = execApache(args[1])
	case args[0] == "order" && len(args) == 3:
		err = getFromTier(tierAddress(webName, args[1]), "/order", 10*time.Second)
	case args[0] == "watch" && len(args) == 4:
		err = watchTiers(args[1], args[2])
	case args[0] == "hook" && len(args) == 6:
		timeout := map[string]time.Duration{"start": 20 * time.Second, "stop": 300 * time.Millisecond}[args[1]]
		err = appendLine(args[4], "%s %s %s %s %t", ownSite(), args[1], args[2], args[3], answers(args[3], ownSite(), timeout))
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func serveApp() error {
	mux := http.NewServeMux()
	mux.HandleFunc("/alive", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/order", func(w http.ResponseWriter, _ *http.Request) {
		if err := postgres.Exec(tierAddress(ledgerName, ownSite()), "insert into marks values (null)", 5*time.Second); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return http.ListenAndServe(fmt.Sprint(":", shopPort), mux)
}

func execApache(dir string) error {
	conf := fmt.Sprintf("ServerName shop\nListen %d\nUser nobody\nGroup nogroup\nDefaultRuntimeDir %q\nPidFile %q\nErrorLog %q\n",
		shopPort+1, dir, filepath.Join(dir, "pid"), filepath.Join(dir, "errors"))
	for _, module := range []string{"mpm_event", "authz_core", "alias", "proxy", "proxy_http"} {
		conf += fmt.Sprintf("LoadModule %s_module /usr/lib/apache2/modules/mod_%[1]s.so\n", module)
	}
	conf += fmt.Sprintf("StartServers 1\nRedirect 204 /alive\nProxyPass /order http://%s/order retry=0\n", tierAddress(appName, ownSite()))
	file := filepath.Join(dir, "apache2.conf")
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755), os.WriteFile(file, []byte(conf), 0o644)); err != nil {
		return err
	}
	return syscall.Exec(apacheProgram, []string{apacheProgram, "-f", file, "-DFOREGROUND"}, os.Environ())
}

func getFromTier(address, path string, timeout time.Duration) error {
	c := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := c.Get("http://" + address + path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("%s responded with %s", address, res.Status)
	}
	return nil
}

// answers says whether a tier itself answers at a site, without the tiers behind it.
func answers(tier, site string, timeout time.Duration) bool {
	if tier == ledgerName {
		return postgres.Exec(tierAddress(tier, site), "select 1", timeout) == nil
	}
	return getFromTier(tierAddress(tier, site), "/alive", timeout) == nil
}

// accepts says whether a tier takes connections at a site. It costs the tier less than a request.
func accepts(tier, site string) bool {
	c, err := net.DialTimeout("tcp", tierAddress(tier, site), 300*time.Millisecond)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func watchTiers(site, file string) error {
	failed := make(chan error)
	for _, tier := range []string{ledgerName, appName, webName} {
		go func() {
			for range time.Tick(200 * time.Millisecond) {
				if start := probe.Now(); accepts(tier, site) {
					if err := appendLine(file, "%s %d %d", tier, start, probe.Now()); err != nil {
						failed <- err
					}
				}
			}
		}()
	}
	return <-failed
}

func appendLine(file, format string, args ...any) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, format+"\n", args...)
	return errors.Join(err, f.Close())
}
