package vm

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
)

const (
	bmcPort     = "8443"
	bmcPassword = "correct-horse-battery"
)

// bmc is a Redfish service that controls the power of a test's machines. It exists only in the test's network namespace.
type bmc struct {
	broken atomic.Bool // it answers every request with an error

	mu   sync.Mutex
	offs map[string]int // requests to power off, by machine
}

// serve runs an HTTP handler on the client's address until the test ends.
func (n *Network) serve(t *testing.T, port string, h http.Handler, start func(*httptest.Server)) {
	t.Helper()
	s := &httptest.Server{Config: &http.Server{Handler: h}}
	must(t, n.Client.Do(func() (err error) {
		s.Listener, err = net.Listen("tcp", "10.0.0.1:"+port)
		return err
	}))
	start(s)
	t.Cleanup(s.Close)
}

func startBMC(t *testing.T, n *Network, machines ...*Machine) *bmc {
	b := &bmc{offs: map[string]int{}}
	mux := http.NewServeMux()
	for _, m := range machines {
		system := "/redfish/v1/Systems/" + m.Name
		reset := system + "/Actions/ComputerSystem.Reset"
		mux.HandleFunc("GET "+system, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"PowerState": %q, "Actions": {"#ComputerSystem.Reset": {"target": %q}}}`, map[bool]string{true: "On", false: "Off"}[m.Running()], reset)
		})
		mux.HandleFunc("POST "+reset, func(w http.ResponseWriter, r *http.Request) {
			var body struct{ ResetType string }
			if err := json.NewDecoder(r.Body).Decode(&body); err != nil || body.ResetType != "ForceOff" {
				t.Errorf("unexpected request for %s: %+v, %v", m.Name, body, err)
				return
			}
			b.mu.Lock()
			b.offs[m.Name]++
			b.mu.Unlock()
			m.qemu.Load().kill()
			w.WriteHeader(http.StatusNoContent)
		})
	}
	n.serve(t, bmcPort, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != bmcPassword || b.broken.Load() {
			http.Error(w, "unavailable", http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	}), (*httptest.Server).StartTLS)
	return b
}

// poweredOff counts how often an agent has powered a machine off.
func (b *bmc) poweredOff(m *Machine) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.offs[m.Name]
}

// device is the fence_device block for a machine.
func (b *bmc) device(m *Machine) string {
	return fmt.Sprintf(`fence_device "bmc-%s" {
  agent        = "fence_redfish"
  nodes        = [%[1]q]
  params       = { ip = "10.0.0.1", ipport = %q, username = "hanode", ssl_insecure = "1", systems_uri = "/redfish/v1/Systems/%[1]s" }
  secrets_file = "/root/bmc.secrets"
  timeout      = "3m"
  test_every   = "24h"
}
`, m.Name, bmcPort)
}
